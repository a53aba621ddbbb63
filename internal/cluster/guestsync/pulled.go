package guestsync

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// omitsBacking reports whether the stored definition of a guest is known to be ahead of a block pull. A restart repairs that
// first, because a refusal would count against this host.
func (r *Registry) omitsBacking(ctx context.Context, guest *registration.Guest) bool {
	dom, err := domain.Parse([]byte(guest.Definition.XML))
	if err != nil { // the start reports it
		return false
	}

	ctx = view.New(ctx)
	return slices.ContainsFunc(dom.Disks, func(disk domain.Disk) bool {
		declared := disk.ChainEnd || len(disk.Backing) > 0
		if !declared || disk.Source.Format != storage.Qcow2 {
			return false
		}
		_, err := r.engine.Inspector.Chain(ctx, disk)
		_, unflushed := errors.AsType[*storage.UnflushedError](err)
		return unflushed
	})
}
