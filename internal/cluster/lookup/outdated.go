package lookup

import (
	"context"
	"fmt"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/engine/inventory"
)

// Outdated reports whether the storage proves that a copy has missed a change: it writes a volume that is gone,
// superseded or below an overlay.
func (l Lookup) Outdated(ctx context.Context, c Copy) (bool, error) {
	var written []string
	for _, disk := range c.Disks {
		if name, isVolume := disk.volume(); isVolume && disk.Writable {
			written = append(written, name)
		}
	}
	return l.anyGoneOr(ctx, written, model.Volume.Retired)
}

// LacksBacking reports whether a copy declares a backing volume that is gone, as after the deletion of a snapshot.
func (l Lookup) LacksBacking(ctx context.Context, c Copy) (bool, error) {
	var backing []string
	for _, disk := range c.Disks {
		for depth, image := range disk.Layers {
			if depth > 0 && namesVolume(image) {
				backing = append(backing, image)
			}
		}
	}
	return l.anyGoneOr(ctx, backing, func(model.Volume) bool { return false })
}

// anyGoneOr reports whether one of the volumes is gone or unusable. A failed lookup or a VG that this host does not see
// is an error, unless another volume answers the question.
func (l Lookup) anyGoneOr(ctx context.Context, names []string, unusable func(model.Volume) bool) (bool, error) {
	var unchecked error
	for _, name := range names {
		volume, err := l.Cluster.Lookup(ctx, name)
		if tolerate.Failed(err) || inventory.IsMissingVG(err) {
			unchecked = fmt.Errorf("cannot check volume %s: %w", name, err)
			continue
		}
		if inventory.IsGone(err) || unusable(volume) {
			return true, nil
		}
	}
	return false, unchecked
}

// withoutOutdated returns the copies that the storage does not prove outdated, or all if none would remain. unchecked
// has the errors of those that could not be checked, by host.
func (l Lookup) withoutOutdated(ctx context.Context, copies []Copy) (remaining []Copy, unchecked map[string]error) {
	unchecked = map[string]error{}
	for _, c := range copies {
		outdated, err := l.Outdated(ctx, c)
		if err != nil {
			unchecked[c.Host] = err
		}
		if !outdated {
			remaining = append(remaining, c)
		}
	}
	if len(remaining) == 0 {
		return copies, nil
	}
	return remaining, unchecked
}
