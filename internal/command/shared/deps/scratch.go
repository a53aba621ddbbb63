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
	"virtlvm/internal/base/tolerate"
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

// Scratch manages the temporary volumes of commands.
type Scratch struct {
	Engine    Engine
	ZeroFirst ZeroRule
	sizer     Sizer
	zeroer    Zeroer
}

// Scratch manages them on this host.
func (d Deps) Scratch() Scratch { return Scratch{d.Engine, d.ZeroFirst, d.Sizer(), d.Zeroer()} }

// ScratchSpace selects the VG and the initial size of a scratch volume for an image. preferred may be empty.
func (s Scratch) ScratchSpace(ctx context.Context, preferred string, image ScratchImage) (vg string, size int64, failed error) {
	const ample = 4 << 30 // each scattered write of a guest takes a whole cluster, and an extension takes seconds
	fits := func(name string) bool {
		g, err := s.Engine.Space(ctx, name)
		vg, size = name, g.ThinSize(image.Size, EmptySize(image.ImageSpec)+image.Content)
		if err == nil && size > g.Available() {
			err = s.sizer.NoRoom(ctx, vg, size, g.Available())
		}
		if failed = cmp.Or(failed, err); err == nil && !s.ZeroFirst(ctx, vg) {
			spare := min(ample, (g.ScratchRoom()-image.Content)/4)
			size = max(size, RoundUp(min(image.Content+spare, image.Size+size-image.Content), g.Extent))
		}
		return err == nil
	}
	if preferred != "" && !s.Engine.Evacuating(ctx, preferred) && fits(preferred) {
		return vg, size, nil
	}
	others, err := s.Engine.ManagedVGs(ctx, "")
	if slices.ContainsFunc(others, func(vg string) bool { return !s.Engine.Evacuating(ctx, vg) && fits(vg) }) {
		return vg, size, nil
	}
	return "", 0, BadRequest("cannot create a scratch volume: %v", cmp.Or(failed, err, errors.New("no volume group takes new volumes")))
}

// CreateScratch creates a volume that the command holds until RemoveScratch.
func (s Scratch) CreateScratch(ctx context.Context, w activation.Work, preferred, target string, image ScratchImage) (model.Volume, error) {
	vg, size, err := s.ScratchSpace(ctx, preferred, image)
	if err != nil {
		return model.Volume{}, err
	}
	return s.Engine.CreateComplete(ctx, w, ScratchName(vg, w.Key, target), size, model.TagScratch)
}

// RemoveScratch removes the scratch volumes of a command. It returns only the errors that require a retry, because the
// daemons remove what remains.
func (s Scratch) RemoveScratch(ctx context.Context, w activation.Work) error {
	if len(s.Engine.HoldsBy(w.Owner())) == 0 { // after a crash, the latest listings may lack them
		_, failure := s.Engine.ManagedVolumes(ctx)
		tolerate.Log(ctx, "list the volumes", failure)
	}
	for _, v := range s.Engine.CachedTagged(model.TagScratch) {
		if !v.HasTag(model.TagCommand + w.Key) {
			continue
		}
		var err error
		if s.ZeroFirst(ctx, v.VG) {
			err = s.zeroScratch(ctx, w, v)
		}
		if err == nil {
			err = s.Engine.RemoveOwned(ctx, w, v)
		}
		if OutcomeUnknown(ctx, err) {
			return err
		} else if err != nil && !IsNotFound(err) {
			api.Warn(ctx, api.WarnLeftover, "", "%s is removed later: %v", v.Name(), err)
		}
	}
	return nil
}

func (s Scratch) zeroScratch(ctx context.Context, w activation.Work, v model.Volume) error {
	now, err := AcquirePlanned(ctx, s.Engine, w, v.Name(), v.ID, model.RoleMirror)
	if err == nil {
		err = s.Engine.SoleUser(ctx, w, now)
	}
	if err != nil {
		return err
	}
	return s.zeroer.ZeroRange(ctx, now, 0)
}
