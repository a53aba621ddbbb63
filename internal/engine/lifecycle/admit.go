package lifecycle

import (
	"context"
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

// imageRequest is what the gate knows of a new image.
type imageRequest struct {
	path   string
	role   model.Role
	bitmap bool // libvirt only removes a dirty bitmap from it
	commit bool // it is known to be for a block commit
}

// newImage is an image that libvirt is about to let a running guest write.
type newImage struct {
	inventory.Image
	name   model.ImageName
	guest  running.Guest
	domain *domain.Domain
	bitmap bool // see imageRequest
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
func (ad *Adopter) admit(ctx context.Context, uuid string, request imageRequest) error {
	if _, expected := ad.Tracker.expected.Load([2]string{uuid, request.path}); expected {
		return nil
	}
	if err := ad.Signals.AwaitReady(ctx); err != nil {
		return err
	}
	s, err := ad.Tracker.Snapshot()
	if err != nil {
		return err
	}
	im, err := ad.describe(s.ByUUID[uuid], request)
	if err != nil || ad.needsNoAdmission(im) {
		return err
	}
	if !request.commit {
		if removes, err := ad.removesBitmap(im); err != nil || removes {
			return err
		}
	}
	// The holds and tags must reflect the previous operation first.
	ad.Tracker.syncWith(ctx, s, uuid)
	if err := ad.AdoptNow(ctx, s, im.guest); err != nil {
		return err
	}
	ctx = view.New(ctx)
	located := []inventory.Image{im.Image}
	if err := ad.Resolver.Locate(ctx, located); err != nil {
		return err
	}
	im.Image = located[0]
	im.Need.Role = request.role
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
	if im.bitmap && im.Managed { // libvirt leaves the rule that has denied writes to a backing image
		return ad.AllowWrites(ctx, uuid, request.path)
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
func (ad *Adopter) describe(g running.Guest, request imageRequest) (newImage, error) {
	if g.Alive != running.Alive {
		return newImage{}, api.NewError(api.KindUnknown, "the guest is not known to be running; check its status file in /run/libvirt/qemu")
	}
	doc, err := ad.Tracker.ReadStatus(g)
	if err != nil {
		return newImage{}, err
	}
	source := domain.Source{Path: request.path}
	ref, isLV, err := ad.Resolver.Disks.Resolver.Resolve(source)
	if err != nil {
		return newImage{}, err
	}
	// It is located as a backing image, because checkWritable has the better reason to refuse a template.
	found := domain.Found{Source: source, Role: model.RoleBacking, Ref: ref, LV: isLV}
	image := inventory.Image{Found: found, Disk: request.path, Need: model.Need{Role: request.role}}
	return newImage{image, layers.Name(ad.Resolver, source), g, doc.Domain, request.bitmap}, nil
}

// maySwitch reports whether the image can replace a top image.
func (im newImage) maySwitch() bool {
	return im.Need.Role != model.RoleShareable && !im.bitmap && !preparesBackup(im.guest)
}

// needsNoAdmission reports whether an image is a file that replaces no disk, or a volume that a command holds for this purpose.
func (ad *Adopter) needsNoAdmission(im newImage) bool {
	if !im.LV {
		return !im.maySwitch()
	}
	return ad.Holds.Any(func(h model.Hold) bool {
		_, guest, isCommand := model.CommandOf(h.Owner)
		isForGuest := guest == im.guest.UUID && h.Target().LV != model.RecordLV(guest)
		isForBackup := guest == "" && preparesBackup(im.guest)
		holdsImage := isCommand && model.NameImage(h.Name) == im.name && h.Wanted().Covers(im.Need.Role.Mode())
		return holdsImage && (isForGuest || isForBackup)
	})
}

// removesBitmap reports whether a backup is removing its dirty bitmap from a layer, for which libvirt's own driver asks as for a
// commit. Its checkpoint exists only around the backup's own job on that disk, during which libvirt refuses a commit.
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
	request.ListsAgain = true
	if _, err := ad.Acquirer.Acquire(ctx, request, need.Volume.VG, []model.Need{need}); err != nil {
		return err
	}
	if before.Is(need.Mode()) && ad.Resolver.Catalog.AsLastListed(need.Volume) {
		return nil
	}
	// Another host may have changed the volume before it was locked.
	im.Need.Volume, err = ad.Resolver.Catalog.FindByID(ctx, need.Volume.Name(), need.Volume.ID.VG, need.Volume.ID.LV)
	if err != nil {
		return err
	}
	return ad.checkWritable(ctx, im)
}
