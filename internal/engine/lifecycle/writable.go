package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/layers"
	"virtlvm/internal/libvirt/domain"
)

// checkWritable refuses an image if writing it would change anything but one disk of the guest.
func (ad *Adopter) checkWritable(ctx context.Context, im newImage) error {
	disk, depth := ad.Layers.DiskWith(im.domain, im.name)
	if im.bitmap && depth > 0 {
		return checkBitmapRemoval(im)
	}
	for _, other := range im.domain.Disks {
		uses := slices.ContainsFunc(other.Images(), func(o domain.Image) bool {
			return layers.Name(ad.Resolver, o.Source) == im.name && o.Role != model.RoleShareable
		})
		isOwnLowerLayer := other.Target == disk.Target && depth != 0
		if im.Managed && uses && !isOwnLowerLayer {
			return fmt.Errorf("disk %s of the guest already uses it; choose another volume", other.Target)
		}
	}
	if err := ad.checkCommit(ctx, im, disk, depth); err != nil || !im.Managed {
		return err
	}
	if depth < 0 {
		if err := ad.checkNewVolume(im.Need); err != nil {
			return err
		}
	}
	if err := ad.JobGuard.noOtherOverlays(ctx, im.guest.UUID, disk, im.Need.Volume); err != nil {
		return fmt.Errorf("%w; write to another volume, or flatten each overlay with 'virtlvm volume flatten OVERLAY'%s",
			err, shallowerCommit(im, disk, depth))
	}
	return nil
}

// checkBitmapRemoval allows every layer that can be locked exclusively, because its data stays the same.
func checkBitmapRemoval(im newImage) error {
	if im.Managed && im.Need.Volume.Template() {
		return errors.New("it is a template; to delete the checkpoint and leave its bitmap, add --metadata")
	}
	return nil
}

// checkCommit refuses a commit that would invalidate a template or a part of a snapshot. That concerns the image at a depth of a
// disk's chain, and those above it.
func (ad *Adopter) checkCommit(ctx context.Context, im newImage, disk domain.Disk, depth int) error {
	passed := ad.JobGuard.managedImages(domain.Disk{Backing: disk.Backing[:max(0, depth)]})
	if err := ad.Resolver.Locate(ctx, passed); err != nil {
		return err
	}
	for _, layer := range passed {
		v := layer.Need.Volume
		if err := ad.checkUnshared(ctx, v); err != nil {
			return fmt.Errorf("%w%s", err, shallowerCommit(im, disk, ad.Layers.Depth(disk, model.NameImage(v.Name()))))
		}
	}
	return nil
}

// shallowerCommit advises the commit that stops above a refused depth, if there is one.
func shallowerCommit(im newImage, disk domain.Disk, refused int) string {
	const belowTop = 1
	if refused <= belowTop {
		return ""
	}
	var base any = api.Literal("--shallow")
	if refused > belowTop+1 {
		base = api.Options{"--base", disk.Backing[refused-belowTop-1].Path}
	}
	return "; to merge only the overlays above it, run " +
		api.Advise("virsh blockcommit %s %s --active %s --pivot", im.guest.Name, disk.Target, base).String()
}

// checkUnshared refuses a backing image that is a template, or part of a snapshot.
func (ad *Adopter) checkUnshared(ctx context.Context, v model.Volume) error {
	if v.Template() {
		return fmt.Errorf("%s is a template; to make the disk independent of it, run 'virtlvm volume flatten GUEST:TARGET'", v.Name())
	}
	return ad.CheckNotInSnapshot(ctx, v)
}

// checkNewVolume refuses a volume outside the guest's chains by its tags. A superseded one can be reused as a target.
func (ad *Adopter) checkNewVolume(n model.Need) error {
	v := n.Volume
	_, record := v.HasTagOf(model.TagRecord)
	_, incomplete := v.HasTagOf(model.TagIncomplete)
	switch {
	case record:
		return errors.New("it contains the record of a guest; choose another volume")
	case v.Frozen():
		return errors.New("a snapshot has frozen it; attach it read-only, or choose another volume")
	case v.Template() && n.Role != model.RoleShareable:
		return errors.New("it is a template or cluster disk; attach it read-only, or choose another volume")
	case incomplete, v.HasTag(model.TagCompacting):
		return errors.New("a command is still writing it or has failed; see 'virtlvm command list'")
	}
	return ad.Layers.CheckDecided(v)
}
