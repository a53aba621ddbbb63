package rpc

import (
	"context"

	"github.com/digitalocean/go-libvirt"
)

// RemoveManagedSave deletes the managed-save image of a guest, if it has one.
func (v *Virt) RemoveManagedSave(ctx context.Context, uuid string) error {
	return tell(ctx, v, "remove the managed-save image of the guest", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		return l.DomainManagedSaveRemove(dom, 0)
	})
}
