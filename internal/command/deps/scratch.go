package deps

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/engine/activation"
)

// ScratchPrefix begins the LV names of a command's scratch volumes.
func ScratchPrefix(key string) string {
	return fmt.Sprintf("%s%.4x-", model.ScratchPrefix, sha256.Sum256([]byte(key)))
}

// ScratchName returns the name of a command's scratch volume for a disk.
func ScratchName(vg, key, target string) string { return vg + "/" + ScratchPrefix(key) + target }

// ScratchImage is the image on a scratch volume.
type ScratchImage struct {
	qemuimg.ImageSpec
	// Content is the space that it is known to need, in bytes.
	Content int64
}

// ScratchSpace selects the VG and the initial size of a scratch volume for an image. preferred may be empty.
func (d Deps) ScratchSpace(ctx context.Context, preferred string, image ScratchImage) (vg string, size int64, failed error) {
	const ample = 4 << 30 // each scattered write of a guest takes a whole cluster, and an extension takes seconds
	fits := func(name string) bool {
		g, err := d.Engine.Space(ctx, name)
		vg, size = name, g.ThinSize(image.Size, EmptySize(image.ImageSpec)+image.Content)
		if err == nil && size > g.Available() {
			err = d.NoRoom(ctx, vg, size, g.Available())
		}
		if failed = cmp.Or(failed, err); err == nil && !d.ZeroFirst(vg) {
			spare := min(ample, (g.Available()-image.Content)/8)
			size = max(size, RoundUp(min(image.Content+spare, image.Size+size-image.Content), g.Extent))
		}
		return err == nil
	}
	if preferred != "" && !d.Engine.Evacuating(ctx, preferred) && fits(preferred) {
		return vg, size, nil
	}
	others, err := d.Engine.ManagedVGs(ctx, "")
	if slices.ContainsFunc(others, func(vg string) bool { return !d.Engine.Evacuating(ctx, vg) && fits(vg) }) {
		return vg, size, nil
	}
	return "", 0, BadRequest("cannot create a scratch volume: %v", cmp.Or(failed, err, errors.New("no volume group takes new volumes")))
}

// CreateScratch creates a volume that the command holds until RemoveScratch.
func (d Deps) CreateScratch(ctx context.Context, w activation.Work, preferred, target string, image ScratchImage) (model.Volume, error) {
	vg, size, err := d.ScratchSpace(ctx, preferred, image)
	if err != nil {
		return model.Volume{}, err
	}
	return d.Engine.CreateComplete(ctx, w, ScratchName(vg, w.Key, target), size, model.TagScratch)
}

// RemoveScratch removes the scratch volumes of a command. It returns only the errors that require a retry, because the
// daemons remove what remains.
func (d Deps) RemoveScratch(ctx context.Context, w activation.Work) error {
	if len(d.Engine.HoldsBy(w.Owner())) == 0 { // after a crash, the latest listings may lack them
		_, _ = d.Engine.ManagedVolumes(ctx)
	}
	for _, v := range d.Engine.CachedTagged(model.TagScratch) {
		if !v.HasTag(model.TagCommand + w.Key) {
			continue
		}
		var err error
		if d.ZeroFirst(v.VG) {
			err = d.zeroScratch(ctx, w, v)
		}
		if err == nil {
			err = d.Engine.RemoveOwned(ctx, w, v)
		}
		if OutcomeUnknown(ctx, err) {
			return err
		} else if err != nil && !IsNotFound(err) {
			api.Warn(ctx, api.WarnLeftover, "", "%s is removed later: %v", v.Name(), err)
		}
	}
	return nil
}

func (d Deps) zeroScratch(ctx context.Context, w activation.Work, v model.Volume) error {
	now, err := d.Engine.Acquire(ctx, w, v.Name(), model.RoleMirror)
	if err = cmp.Or(err, Unreplaced(now, v.ID), d.Engine.SoleUser(ctx, w, now)); err != nil {
		return err
	}
	return d.ZeroRange(ctx, now, 0)
}
