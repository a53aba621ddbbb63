package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/layers"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// newImage is an image that libvirt is about to let a running guest write.
type newImage struct {
	inventory.Image
	name   model.ImageName
	guest  running.Guest
	domain *domain.Domain
}

// ExpectImage admits a file to a guest until done is called, for a command that records the switch itself. A volume
// needs only the command's hold.
func (ad *Adopter) ExpectImage(uuid, path string) (done func()) {
	key := [2]string{uuid, path}
	ad.Tracker.expected.Store(key, true)
	return func() { ad.Tracker.expected.Delete(key) }
}

// admit locks an image for a running guest and records that the guest may switch to it, or returns the reason why the
// guest must not write it. libvirt is waiting, and must not be called.
func (ad *Adopter) admit(ctx context.Context, uuid, path string, role model.Role) error {
	if _, expected := ad.Tracker.expected.Load([2]string{uuid, path}); expected {
		return nil
	}
	if err := ad.Signals.AwaitReady(ctx); err != nil {
		return err
	}
	s, err := ad.Tracker.Snapshot()
	if err != nil {
		return err
	}
	im, err := ad.describe(s.ByUUID[uuid], path, role)
	if err != nil || ad.needsNoAdmission(im) {
		return err
	}
	if removes, err := ad.removesBitmap(im); err != nil || removes {
		return err
	}
	// The holds and tags must reflect the previous operation first.
	ad.Tracker.syncWith(ctx, s, uuid)
	if err := ad.AdoptNow(inventory.WithCache(ctx), s, im.guest); err != nil {
		return err
	}
	ctx = view.New(ctx)
	located := []inventory.Image{im.Image}
	if err := ad.Resolver.Locate(ctx, located); err != nil {
		return err
	}
	im.Image = located[0]
	im.Need.Role = role
	defer ad.Signals.Kick()
	defer ad.beginAdmission(uuid)()
	if err := ad.holdImage(ctx, im); err != nil {
		return err
	}
	if im.Managed {
		if err := ad.Memory.Adopted(ctx, uuid); err != nil {
			return err
		}
	}
	if !im.maySwitch() {
		return nil
	}
	return ad.announce(ctx, im)
}

// announce records on the shared storage that an image may become the top of a disk.
func (ad *Adopter) announce(ctx context.Context, im newImage) error {
	snapshot := im.guest.Job.Async == asyncSnapshot
	if err := ad.Layers.Announce(ctx, im.domain, im.Source.Path, snapshot); err != nil {
		return err
	}
	disk, depth := ad.Layers.DiskWith(im.domain, im.name)
	if depth > 0 {
		return ad.announceCommit(ctx, im, disk, depth)
	}
	if depth == 0 || !im.Managed {
		return nil
	}
	return ad.Links.Admit(ctx, im.domain, im.Need.Volume, snapshot)
}

// announceCommit stores the links that a commit needs. libvirt asks for its base first, and then for the backing image above
// the committed ones, if there is one.
func (ad *Adopter) announceCommit(ctx context.Context, im newImage, disk domain.Disk, depth int) error {
	if err := ad.Links.AdmitLower(ctx, im.domain, disk, depth); err != nil {
		return err
	}
	var isParent, intoVolume bool
	ad.Tracker.update(im.guest.UUID, func(r *guestRecord) {
		const committedAndBase = 2
		isParent = r.base != "" && ad.Layers.Depth(disk, r.base) >= depth+committedAndBase
		intoVolume = r.baseTaggable
		r.base = im.name
		r.baseTaggable = im.Managed && ad.Resolver.Scope.CheckMutable(im.Need.Volume.VG) == nil
	})
	if !im.Managed && isParent && intoVolume {
		return ad.Links.CheckLowerCommit(im.domain, disk, im.name)
	}
	if !im.Managed {
		return nil
	}
	if isParent {
		return ad.Links.AdmitParent(ctx, im.domain, disk, im.Need.Volume)
	}
	return ad.Links.AdmitBase(ctx, disk, depth, im.Need.Volume)
}

// describe resolves the path of a new image, without running LVM.
func (ad *Adopter) describe(g running.Guest, path string, role model.Role) (newImage, error) {
	if g.Alive != running.Alive {
		return newImage{}, api.NewError(api.KindUnknown, "the guest is not known to be running; check its status file in /run/libvirt/qemu")
	}
	doc, err := ad.Tracker.ReadStatus(g)
	if err != nil {
		return newImage{}, err
	}
	source := domain.Source{Path: path}
	ref, isLV, err := ad.Resolver.Disks.Resolver.Resolve(source)
	if err != nil {
		return newImage{}, err
	}
	// It is located as a backing image, because checkWritable has the better reason to refuse a template.
	found := domain.Found{Source: source, Role: model.RoleBacking, Ref: ref, LV: isLV}
	image := inventory.Image{Found: found, Disk: path, Need: model.Need{Role: role}}
	return newImage{image, layers.Name(ad.Resolver, source), g, doc.Domain}, nil
}

// maySwitch reports whether the image can replace a top image.
func (im newImage) maySwitch() bool {
	return im.Need.Role != model.RoleShareable && !preparesBackup(im.guest)
}

// needsNoAdmission reports whether an image is a file that replaces no disk, or a volume that a command holds for this purpose.
func (ad *Adopter) needsNoAdmission(im newImage) bool {
	if !im.LV {
		return !im.maySwitch()
	}
	return ad.Holds.Any(func(h model.Hold) bool {
		_, guest, isCommand := model.CommandOf(h.Owner)
		forGuest := guest == im.guest.UUID && h.Target().LV != model.RecordLV(guest) || guest == "" && preparesBackup(im.guest)
		return isCommand && forGuest && model.NameImage(h.Name) == im.name && h.Wanted().Covers(im.Need.Role.Mode())
	})
}

// removesBitmap reports whether a backup is removing its dirty bitmap from a layer, for which libvirt asks as for a commit.
// Its checkpoint exists only around the backup's own job on that disk, during which libvirt refuses a commit.
func (ad *Adopter) removesBitmap(im newImage) (bool, error) {
	disk, depth := ad.Layers.DiskWith(im.domain, im.name)
	ownLayer := slices.ContainsFunc(ad.Holds.HoldsBy(im.guest.UUID), func(h model.Hold) bool {
		return model.NameImage(h.Name) == im.name && !ad.Resolver.Catalog.Latest(h.Target()).Template()
	})
	if depth <= 0 || !ownLayer {
		return false, nil
	}
	targets, err := ad.Checkpointed(im.guest.Name)
	return slices.Contains(targets, disk.Target), err
}

// holdImage checks an image, and locks it for the guest if it is a managed volume.
func (ad *Adopter) holdImage(ctx context.Context, im newImage) error {
	if err := ad.checkWritable(ctx, im); err != nil || !im.Managed {
		return err
	}
	uuid := im.guest.UUID
	need := model.Need{Volume: im.Need.Volume, Role: im.Need.Role}
	for _, h := range ad.Holds.HoldsBy(uuid) {
		if state := hold.StateOf(h); state == hold.MigratingOut || state == hold.MigratingIn {
			return api.NewError(api.KindInUse, "the guest's volumes are still shared for a migration; try again in a moment")
		}
		if h.Volume == need.Volume.ID && h.Phase == model.PhaseHeld {
			need.Disk = h.Position.Disk
			need.Source = h.Position.Source
		}
	}
	before, err := ad.Observer.StateOf(ctx, need.Volume)
	if err != nil {
		return err
	}
	awaited := awaitedImage{name: im.name, volume: need.Volume.ID, borrowed: before.Active && len(ad.Holds.HoldsOf(need.Volume.ID)) == 0}
	ad.Tracker.update(uuid, func(r *guestRecord) { r.awaited = append(slices.Clip(r.awaited), awaited) })
	request := activation.Request{Owner: uuid, Guest: im.guest.Name, Attempt: model.Attempt{Seen: true, AnsweredMillis: ad.UptimeMillis()}}
	if _, err := ad.Acquirer.Acquire(ctx, request, need.Volume.VG, []model.Need{need}); err != nil || before.Is(need.Mode()) {
		return err
	}
	// Another host may have changed the volume before it was locked.
	view.Refresh(ctx)
	if im.Need.Volume, err = ad.Resolver.Catalog.ResolveName(ctx, need.Volume.Name()); err != nil {
		return err
	}
	return ad.checkWritable(ctx, im)
}

// checkWritable refuses an image if writing it would change anything but one disk of the guest.
func (ad *Adopter) checkWritable(ctx context.Context, im newImage) error {
	disk, depth := ad.Layers.DiskWith(im.domain, im.name)
	for _, other := range im.domain.Disks {
		uses := slices.ContainsFunc(other.Images(), func(o domain.Image) bool {
			return layers.Name(ad.Resolver, o.Source) == im.name && o.Role != model.RoleShareable
		})
		if im.Managed && uses && (other.Target != disk.Target || depth == 0) {
			return fmt.Errorf("disk %s of the guest already uses it; choose another volume", other.Target)
		}
	}
	// A commit also invalidates the images that it passes.
	passed := ad.JobGuard.managedImages(domain.Disk{Backing: disk.Backing[:max(0, depth)]})
	if err := ad.Resolver.Locate(ctx, passed); err != nil {
		return err
	}
	for _, layer := range passed {
		if err := ad.checkUnshared(ctx, layer.Need.Volume); err != nil {
			return err
		}
	}
	if !im.Managed {
		return nil
	}
	if depth < 0 {
		if err := ad.checkNewVolume(im.Need); err != nil {
			return err
		}
	}
	if err := ad.JobGuard.noOtherOverlays(ctx, im.guest.UUID, disk, im.Need.Volume); err != nil {
		return fmt.Errorf("%w; write to another volume, or flatten the overlays with 'virtlvm volume flatten'", err)
	}
	return nil
}

// checkUnshared refuses a backing image that is a template, or part of a snapshot.
func (ad *Adopter) checkUnshared(ctx context.Context, v model.Volume) error {
	if v.Template() {
		return fmt.Errorf("%s is a template; to make the disk independent of it, run 'virtlvm volume flatten'", v.Name())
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
