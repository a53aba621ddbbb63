package rpc

import (
	"context"
	"errors"
	"time"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/api"
)

// FreezeTimeout is how long a guest agent may take to freeze or thaw. On Windows, it allows the writers of VSS that long.
const FreezeTimeout = time.Minute

// ErrNotFrozen is the result of a thaw that has found nothing frozen. After a freeze, it means that the guest could write
// meanwhile: VSS gives up after 10 seconds, and anybody can run 'virsh domfsthaw'.
var ErrNotFrozen = api.NewError(api.KindInUse, "the file systems of the guest were no longer frozen")

// Freeze freezes all file systems of a guest through the guest agent. It fails if that freezes none.
func (v *Virt) Freeze(ctx context.Context, uuid string) error {
	const what = "freeze the file systems of the guest"
	return tell(ctx, v.forAgent(), what, uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		frozen, err := l.DomainFsfreeze(dom, nil, 0)
		if err == nil && frozen == 0 {
			return api.Errorf(api.KindUnsupported, "cannot %s: the guest agent has found none that it can freeze", what)
		}
		return err
	})
}

// Thaw thaws a guest's file systems through the guest agent. Only its success proves that they have stayed frozen until now.
// If none is frozen, it does nothing, and returns ErrNotFrozen.
func (v *Virt) Thaw(ctx context.Context, uuid string) error {
	return tell(ctx, v.forAgent(), "thaw the file systems of the guest", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		thawed, err := l.DomainFsthaw(dom, nil, 0)
		if err == nil && thawed == 0 {
			return ErrNotFrozen
		}
		return err
	})
}

// IsThawed reports whether a result of Thaw means that no file system is frozen now.
func IsThawed(err error) bool { return err == nil || errors.Is(err, ErrNotFrozen) }

// forAgent returns a client that waits at least for FreezeTimeout.
func (v *Virt) forAgent() *Virt {
	options := v.o
	options.Timeout = max(options.Timeout, FreezeTimeout)
	return &Virt{options}
}
