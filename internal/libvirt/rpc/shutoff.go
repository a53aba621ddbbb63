package rpc

import (
	"cmp"
	"context"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/api"
)

// ShutoffReason returns why a guest has stopped, in the words of the release hook, or "" while it is active. libvirt
// forgets the reason when it restarts, and a guest without a definition has none; both give "unknown".
func (v *Virt) ShutoffReason(ctx context.Context, uuid string) (string, error) {
	const unknown = "unknown"
	reason, err := ask(ctx, v, "query the state of the guest", uuid, readSockets, func(l *libvirt.Libvirt, dom libvirt.Domain) (string, error) {
		state, reason, err := l.DomainGetState(dom, 0)
		if err != nil || state != int32(libvirt.DomainShutoff) {
			return "", err
		}
		return cmp.Or(map[libvirt.DomainShutoffReason]string{
			libvirt.DomainShutoffShutdown: "shutdown", libvirt.DomainShutoffDestroyed: "destroyed",
			libvirt.DomainShutoffCrashed: "crashed", libvirt.DomainShutoffMigrated: "migrated",
			libvirt.DomainShutoffSaved: "saved", libvirt.DomainShutoffFailed: "failed",
			libvirt.DomainShutoffFromSnapshot: "from-snapshot", libvirt.DomainShutoffDaemon: "daemon",
		}[libvirt.DomainShutoffReason(reason)], unknown), nil
	})
	if api.KindOf(err) == api.KindNotFound {
		return unknown, nil
	}
	return reason, err
}

// Start starts a defined guest. The call includes the hooks, so it needs a long timeout.
func (v *Virt) Start(ctx context.Context, uuid string) error {
	return tell(ctx, v, "start the guest", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error { return l.DomainCreate(dom) })
}
