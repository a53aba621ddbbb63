// Package scratchlv manages the temporary volumes of commands.
package scratchlv

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
)

// Prefix begins the LV names of a command's scratch volumes.
func Prefix(key string) string {
	return fmt.Sprintf("%s%.4x-", model.ScratchPrefix, sha256.Sum256([]byte(key)))
}

// Name returns the name of a command's scratch volume for a disk.
func Name(vg, key, target string) string { return vg + "/" + Prefix(key) + target }

// Image is the image on a scratch volume.
type Image struct {
	qemuimg.ImageSpec
	// Content is the space that it is known to need, in bytes.
	Content int64
}

// Engine is the part of the engine that Volumes uses.
type Engine interface {
	Space(ctx context.Context, vg string) (capacity.Group, error)
	Evacuating(ctx context.Context, vg string) bool
	ManagedVGs(ctx context.Context, only string) ([]string, error)
	ManagedVolumes(ctx context.Context) ([]model.Volume, error)
	CachedTagged(tag string) []model.Volume
	HoldsBy(owner string) []model.Hold
	Acquire(ctx context.Context, w activation.Owner, name string, role model.Role) (model.Volume, error)
	SoleUser(ctx context.Context, w activation.Owner, vols ...model.Volume) error
	CreateComplete(ctx context.Context, w activation.Owner, name string, size int64, tags ...string) (model.Volume, error)
	RemoveOwned(ctx context.Context, w activation.Owner, v model.Volume) error
}

// Volumes creates and removes scratch volumes on this host.
type Volumes struct {
	Engine    Engine
	ZeroFirst func(ctx context.Context, vg string) bool
	Sizer     copyplan.Sizer
	Zeroer    managedlv.Zeroer
}

// ScratchSpace selects the VG and the initial size of a scratch volume for an image. preferred may be empty.
func (s Volumes) ScratchSpace(ctx context.Context, preferred string, image Image) (vg string, size int64, _ error) {
	var firstObstacle error
	if preferred != "" && !s.Engine.Evacuating(ctx, preferred) {
		size, firstObstacle = s.sizeIn(ctx, preferred, image)
		if firstObstacle == nil {
			return preferred, size, nil
		}
	}

	others, unlisted := s.Engine.ManagedVGs(ctx, "")
	for _, vg := range others {
		if s.Engine.Evacuating(ctx, vg) {
			continue
		}
		size, obstacle := s.sizeIn(ctx, vg, image)
		if obstacle == nil {
			return vg, size, nil
		}
		firstObstacle = cmp.Or(firstObstacle, obstacle)
	}
	cause := cmp.Or(firstObstacle, unlisted, errors.New("no volume group takes new volumes"))
	return "", 0, refuse.BadRequest("cannot create a scratch volume: %v", cause)
}

// sizeIn returns the initial size of a scratch volume in a VG, or why it does not fit.
func (s Volumes) sizeIn(ctx context.Context, vg string, image Image) (int64, error) {
	group, err := s.Engine.Space(ctx, vg)
	if err != nil {
		return 0, err
	}
	size := group.ThinSize(image.Size, copyplan.EmptySize(image.ImageSpec)+image.Content)
	if size > group.Available() {
		return 0, s.Sizer.NoRoom(ctx, vg, size, group.Available())
	}
	if s.ZeroFirst(ctx, vg) {
		return size, nil
	}

	const ample = 4 << 30 // each scattered write of a guest takes a whole cluster, and an extension takes seconds
	spare := min(ample, (group.ScratchRoom()-image.Content)/4)
	return max(size, copyplan.RoundUp(min(image.Content+spare, image.Size+size-image.Content), group.Extent)), nil
}

// CreateScratch creates a volume that the command holds until RemoveScratch.
func (s Volumes) CreateScratch(ctx context.Context, w activation.Owner, preferred, target string, image Image) (model.Volume, error) {
	vg, size, err := s.ScratchSpace(ctx, preferred, image)
	if err != nil {
		return model.Volume{}, err
	}
	return s.Engine.CreateComplete(ctx, w, Name(vg, w.Key, target), size, model.TagScratch)
}

// RemoveScratch removes the scratch volumes of a command. It returns only the errors that require a retry, because the
// daemons remove what remains.
func (s Volumes) RemoveScratch(ctx context.Context, w activation.Owner) error {
	if len(s.Engine.HoldsBy(w.ID())) == 0 { // after a crash, the latest listings may lack them
		_, failure := s.Engine.ManagedVolumes(ctx)
		tolerate.Log(ctx, "list the volumes", failure)
	}
	for _, v := range s.Engine.CachedTagged(model.TagScratch) {
		if !v.HasTag(model.TagCommand + w.Key) {
			continue
		}
		err := s.remove(ctx, w, v)
		if kind.IsOutcomeOpen(ctx, err) {
			return err
		}
		if err != nil && !inventory.IsGone(err) {
			api.Warn(ctx, api.WarnLeftover, "", "%s is removed later: %v", v.Name(), err)
		}
	}
	return nil
}

func (s Volumes) remove(ctx context.Context, w activation.Owner, v model.Volume) error {
	if s.ZeroFirst(ctx, v.VG) {
		if err := s.zero(ctx, w, v); err != nil {
			return err
		}
	}
	return s.Engine.RemoveOwned(ctx, w, v)
}

func (s Volumes) zero(ctx context.Context, w activation.Owner, v model.Volume) error {
	now, err := managedlv.AcquirePlanned(ctx, s.Engine, w, v.Name(), v.ID, model.RoleMirror)
	if err != nil {
		return err
	}
	if err := s.Engine.SoleUser(ctx, w, now); err != nil {
		return err
	}
	return s.Zeroer.ZeroRange(ctx, now, 0)
}
