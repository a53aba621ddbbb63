package rpc

import (
	"context"

	"github.com/digitalocean/go-libvirt"
)

// BlockPull starts to copy the whole backing chain of a running guest's disk into its top image. The job completes by
// itself, and libvirt then removes the chain from the guest and from its persistent definition. bandwidth is in MiB/s.
func (v *Virt) BlockPull(ctx context.Context, uuid, target string, bandwidth int64) error {
	return tell(ctx, v, "start the block pull of disk "+target, uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		return l.DomainBlockPull(dom, target, uint64(max(bandwidth, 0)), 0)
	})
}
