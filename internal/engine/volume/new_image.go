package volume

import (
	"context"
	"errors"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// CheckNotInSnapshot fails if a snapshot of a guest relies on the content of a volume, or may do so.
func (ins *Inspector) CheckNotInSnapshot(ctx context.Context, v model.Volume) error {
	guest, owned := v.OwningGuest()
	if !owned {
		return nil
	}
	all, err := ins.Catalog.ManagedVolumes(ctx)
	if err != nil {
		return err
	}
	if ins.records(ctx, ins.scanner(true), all, nil, v)[0].InSnapshot {
		return fmt.Errorf("%s is part of a snapshot; to merge its layers, delete the snapshots in %s",
			v.Name(), api.Advise("virtlvm snapshot list %s", guest))
	}
	return nil
}

// Blank reports whether a volume is known not to contain an image of the given format.
func (ins *Inspector) Blank(ctx context.Context, source domain.Source) bool {
	_, err := ins.scanner(true).DiskChain(ctx, domain.Disk{Source: source, ChainEnd: true})
	return errors.Is(err, storage.ErrFormat)
}

// ChangeAllTags is RetagAll outside of a command.
func (ed *Editor) ChangeAllTags(ctx context.Context, vols []model.Volume, add, del []string) error {
	for _, group := range byVG(vols) {
		if err := ed.ChangeTagsInVG(ctx, group, add, del); err != nil {
			return err
		}
	}
	return nil
}
