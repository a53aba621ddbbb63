package rpc

import (
	"context"

	"github.com/digitalocean/go-libvirt"
)

// AwaitOperation returns once libvirt has finished the synchronous operation that it is performing on a running guest.
func (v *Virt) AwaitOperation(ctx context.Context, uuid string) error {
	_, err := ask(ctx, v, "wait for the guest's current operation", uuid, readSockets, countDisks)
	return err
}

// countDisks queues behind the guest's other jobs, and does not involve QEMU.
func countDisks(l *libvirt.Libvirt, dom libvirt.Domain) (int32, error) {
	_, disks, err := l.DomainGetDiskErrors(dom, 0, 0)
	return disks, err
}
