package activation

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
)

// WritingFunc is called with volumes, as read under their locks, before an owner other than a guest can write to them. It
// reports whether it has changed their metadata.
type WritingFunc func(ctx context.Context, owner string, vols []model.Volume) (changed bool, err error)

// announceWrites calls Writing for the volumes that were acquired in a role that can write.
func (aq *Acquirer) announceWrites(ctx context.Context, owner string, all []Acquired) error {
	ctx = view.New(ctx)
	var vols []model.Volume
	for _, a := range all {
		if !a.hold.Role.Writes() {
			continue
		}
		v, err := aq.Catalog.ResolveName(ctx, a.volume.Name())
		if err != nil {
			return err
		}
		vols = append(vols, v)
	}
	_, err := aq.Writing(ctx, owner, vols)
	return err
}

// lookupAcquired returns a volume that a command has acquired, and first calls Writing if its role can write.
func (co *Commands) lookupAcquired(ctx context.Context, w Owner, name string, role model.Role) (model.Volume, error) {
	v, err := co.Catalog.Lookup(ctx, name)
	if err != nil {
		return v, err
	}
	if err := co.Layers.CheckDecided(v); err != nil || !role.Writes() {
		return v, err
	}
	retagged, err := co.Acquirer.Writing(ctx, w.ID(), []model.Volume{v})
	if err != nil || !retagged {
		return v, err
	}
	return co.Catalog.Lookup(ctx, name)
}
