package rpc

import (
	"context"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/api"
)

// Resume lets a paused guest continue, also after an error. It refuses one that a migration has paused, which may have run elsewhere.
func (v *Virt) Resume(ctx context.Context, uuid string) error {
	return tell(ctx, v.patient(), "resume the guest", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		state, reason, err := l.DomainGetState(dom, 0)
		if err != nil || libvirt.DomainState(state) == libvirt.DomainRunning {
			return err
		}
		isPaused := libvirt.DomainState(state) == libvirt.DomainPaused
		if isPaused && libvirt.DomainPausedReason(reason) == libvirt.DomainPausedMigration {
			return api.Errorf(api.KindInUse, "a migration has paused it; see %s", api.Advise("virtlvm status"))
		}
		return l.DomainResume(dom)
	})
}
