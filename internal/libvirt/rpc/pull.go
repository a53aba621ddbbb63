package rpc

import (
	"context"
	"errors"
	"strings"

	"github.com/digitalocean/go-libvirt"
)

// BlockPull starts to copy the whole backing chain of a running guest's disk into its top image. The job completes by
// itself, and libvirt then removes the chain from the guest and from its persistent definition. bandwidth is in MiB/s.
func (v *Virt) BlockPull(ctx context.Context, uuid, target string, bandwidth int64) error {
	return tell(ctx, v, "start the block pull of disk "+target, uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		return l.DomainBlockPull(dom, target, uint64(max(bandwidth, 0)), 0)
	})
}

// FlushDisks writes the tables that QEMU has cached for a running guest's images to the storage. QEMU does not do so when
// a block pull ends, although it removes the backing image from the header.
func (v *Virt) FlushDisks(ctx context.Context, uuid string) error {
	return tell(ctx, v, "flush the disks of the guest", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		var drives []struct {
			Inserted struct {
				Node string `json:"node-name"`
			}
		}
		if err := monitorQuery(l, dom, "query-block", map[string]any{}, &drives); err != nil {
			return err
		}
		for _, d := range drives {
			if d.Inserted.Node == "" { // an empty drive
				continue
			}
			var complaint string
			flush := map[string]any{"command-line": "qemu-io " + d.Inserted.Node + " flush"}
			if err := monitorQuery(l, dom, "human-monitor-command", flush, &complaint); err != nil {
				return err
			}
			if complaint != "" {
				return errors.New(strings.TrimSpace(complaint))
			}
		}
		return nil
	})
}
