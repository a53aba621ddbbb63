package rpc

import (
	"context"

	"github.com/digitalocean/go-libvirt"
)

// Written returns the space, in bytes, that the top image of a running guest's disk is known to take. For qcow2 on a
// block device, that is the highest offset that this QEMU process has written.
func (v *Virt) Written(ctx context.Context, uuid, target string) (int64, error) {
	return ask(ctx, v, "read the allocation of disk "+target, uuid, readSockets, func(l *libvirt.Libvirt, dom libvirt.Domain) (int64, error) {
		allocation, _, _, err := l.DomainGetBlockInfo(dom, target, 0)
		return int64(allocation), err //nolint:gosec // bytes of a disk fit
	})
}
