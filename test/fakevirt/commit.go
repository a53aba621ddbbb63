package fakevirt

import (
	"context"
	"errors"
	"fmt"

	"libvirt.org/go/libvirtxml"
)

const activeCommit = "active-commit"

// BlockCommit commits the image at a depth of a disk's chain into the next one, as virDomainBlockCommit. The caller
// copies the data. A commit of the top image continues with CatchUp and Pivot; any other completes at once.
func (h *Host) BlockCommit(ctx context.Context, name, target string, depth int) error {
	return failed("", h.onDisk(ctx, name, target, func(s *status, d *libvirtxml.DomainDisk) error {
		if d.Mirror != nil {
			return fmt.Errorf("disk '%s' already in active block job", target)
		}
		link := &d.BackingStore
		if depth == 0 {
			if err := h.lockImage(ctx, s, Path((*link).Source), false); err != nil {
				return err
			}
			d.Mirror = &libvirtxml.DomainDiskMirror{Job: activeCommit, Format: (*link).Format, Source: (*link).Source}
			return h.writeStatus(*s)
		}
		var parent *libvirtxml.DomainDiskBackingStore
		for range depth - 1 {
			parent = *link
			link = &(*link).BackingStore
		}
		if err := h.lockImage(ctx, s, Path((*link).BackingStore.Source), false); err != nil {
			return err
		}
		if parent != nil { // QEMU rewrites its header
			if err := h.lockImage(ctx, s, Path(parent.Source), false); err != nil {
				return err
			}
		}
		top := Path((*link).Source)
		*link = (*link).BackingStore
		return errors.Join(h.unmarkOpen(top, s.PID), h.writeStatus(*s))
	}))
}

// dropPivoted removes the first backing image of a disk if it has become the top image.
func dropPivoted(d *libvirtxml.DomainDisk) {
	if b := d.BackingStore; b != nil && b.Source != nil && Path(b.Source) == Path(d.Source) {
		d.BackingStore = b.BackingStore
	}
}
