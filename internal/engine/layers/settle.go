package layers

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// maxOutdated is the number of outdated files above which a volume keeps only those that are still backing images.
const maxOutdated = 16

// evidence says how much the disks in a document prove about the switches of a guest.
type evidence int

const (
	changing evidence = iota // the guest runs, and libvirt may be about to use a new image
	idle                     // it runs, and libvirt has finished the operations that have asked for images
	stopped                  // it has stopped, and libvirt believes that it had these disks
	watched                  // as stopped, and every version of its status file shows that no switch was under way
	misled                   // it has stopped, and QEMU may have written an image that libvirt did not know
	chosen                   // an administrator has declared them current
)

func (e evidence) runs() bool { return e == changing || e == idle }

// outcome is what has become of a switch.
type outcome int

const (
	open     outcome = iota // the document does not tell
	awaited                 // it will tell once libvirt has finished its operation
	stayed                  // the guest has not left the image
	switched                // it has
)

// ResolveSwitches replaces the switches of a running guest by their outcomes. It reports whether any of them awaits the end of an
// operation of libvirt. finished, if not nil, says whether all operations that have announced one have ended.
func (gu *Guard) ResolveSwitches(ctx context.Context, d *domain.Domain, finished func() bool) (waiting bool, err error) {
	if !gu.unsettled(d) {
		return false, nil
	}

	var confirmed []model.ImageName
	for {
		var unconfirmed []model.ImageName
		err = gu.serialized(ctx, d.UUID, func() (err error) {
			waiting, unconfirmed, err = gu.settleRunning(ctx, d.UUID, finished, confirmed)
			return err
		})
		if err != nil || len(unconfirmed) == 0 {
			return waiting, err
		}

		// This is outside the guest's turn, because libvirt's next operation may wait for that turn, and the query for the operation.
		if err := gu.PingQEMU(ctx, d.UUID); err != nil {
			return false, fmt.Errorf("cannot determine whether QEMU has written %s: %w", unconfirmed[0], err)
		}
		confirmed = unconfirmed
	}
}

// settleRunning is one attempt of Settle, in the guest's turn. It changes nothing if compareWithQEMU returns unconfirmed images.
func (gu *Guard) settleRunning(
	ctx context.Context, uuid string, finished func() bool, confirmed []model.ImageName,
) (waiting bool, unconfirmed []model.ImageName, _ error) {
	known := changing
	if finished != nil && finished() {
		known = idle
	}
	now, err := gu.Guests.Observe()
	guest := now.ByUUID[uuid]
	if err != nil || guest.Alive != running.Alive {
		return false, nil, err
	}
	current, err := domain.ParseStatus(guest.XML)
	if err != nil {
		return false, nil, err
	}

	if known == idle {
		unconfirmed, err = gu.compareWithQEMU(view.New(ctx), current, guest.PID, confirmed)
		if err != nil || len(unconfirmed) > 0 {
			return false, unconfirmed, err
		}
	}
	waiting, err = gu.resolveSwitches(ctx, current, known)
	return waiting, nil, err
}

// unsettled reports whether a guest has switches that this host can judge. Neither side of a migration can, because it
// may have a copy that the guest has left. d may be nil. It runs no program.
func (gu *Guard) unsettled(d *domain.Domain) bool {
	if d == nil || len(gu.carriers(d)) == 0 {
		return false
	}
	holds := gu.Holds.HoldsBy(d.UUID)
	ran := slices.ContainsFunc(holds, func(h model.Hold) bool { return h.Phase == model.PhaseHeld && h.Attempt.Seen })
	migrating := slices.ContainsFunc(holds, func(h model.Hold) bool { return h.Phase == model.PhaseLent || h.Phase == model.PhaseIncoming })
	return ran && !migrating
}

// carriers returns the volumes whose tags may have to change if a guest has these disks. It runs no program.
func (gu *Guard) carriers(d *domain.Domain) []model.Volume {
	all := gu.Resolver.Catalog.CachedWhere(func(v model.Volume) bool { return v.HasSwitchOf(d.UUID) || len(v.OutdatedImages(d.UUID)) > 0 })
	all = slices.DeleteFunc(all, func(v model.Volume) bool { return !v.HasSwitchOf(d.UUID) && len(gu.revived(d, v)) == 0 })
	for _, v := range gu.remembered(d.UUID) {
		if !slices.ContainsFunc(all, func(o model.Volume) bool { return o.ID == v.ID }) {
			all = append(all, v)
		}
	}
	return all
}

// revived returns the tags of a volume that call one of a guest's top images outdated.
func (gu *Guard) revived(d *domain.Domain, v model.Volume) (tags []string) {
	for _, o := range v.OutdatedImages(d.UUID) {
		if disk, depth := gu.DiskWith(d, o.Image); depth == 0 && disk.Target == o.Disk {
			tags = append(tags, o.Tag())
		}
	}
	return tags
}

// resolveSwitches removes a switch only after its outcome is stored, so that an interrupted call is repeated.
func (gu *Guard) resolveSwitches(ctx context.Context, d *domain.Domain, known evidence) (waiting bool, _ error) {
	ctx = view.New(ctx)
	var remaining []model.Volume
	for _, listed := range gu.carriers(d) {
		v, err := gu.Resolver.Catalog.ResolveName(ctx, listed.Name())
		if inventory.IsGone(err) {
			continue
		}
		if err != nil {
			return false, err
		}
		settled := gu.revived(d, v)
		for _, s := range v.Switches() {
			if s.Guest != d.UUID {
				continue
			}
			if known.runs() && gu.Writes(d, s.To) {
				gu.noteFollowed(d.UUID, s.To)
			}
			result, disk := gu.judge(d, v, s, known)
			if result == open || result == awaited {
				waiting = waiting || result == awaited
				remaining = append(remaining, v)
				continue
			}
			if result == switched {
				err = gu.retire(ctx, d, disk, v, s)
				gu.storeDefinition(ctx, d, known)
			} else if known == chosen {
				err = gu.reject(ctx, d, disk, v, s)
			}
			if err != nil {
				return false, err
			}
			settled = append(settled, s.Tag())
		}
		if err := gu.apply(ctx, d, edit{volume: v, del: settled}); err != nil {
			return false, err
		}
	}
	gu.remember(d.UUID, remaining)
	return waiting, nil
}

// storeDefinition precedes the removal of a switch, which is all that leads another host to the new image until then. Without
// either, a start is still refused.
func (gu *Guard) storeDefinition(ctx context.Context, d *domain.Domain, known evidence) {
	if known.runs() {
		tolerate.Log(ctx, "store the definition of a guest that has switched images", gu.StoreDefinition(ctx, d.UUID))
	}
}

// origin returns the image that a switch in the tags of a volume leaves.
func origin(v model.Volume, s model.Switch) model.ImageName {
	return cmp.Or(s.From, model.NameImage(v.Name()))
}

// judge returns the outcome of a switch in the tags of v, and the disk that it concerns, if the guest has it.
func (gu *Guard) judge(d *domain.Domain, v model.Volume, s model.Switch, known evidence) (outcome, domain.Disk) {
	disk, depth := gu.DiskWith(d, origin(v, s))
	switch {
	case depth < 0, !guarded(disk):
		return gu.judgeVanished(d, v, s, known)
	case depth > 0:
		return switched, disk
	case disk.Mirror != nil && Name(gu.Resolver, *disk.Mirror) == s.To:
		// libvirt does not announce the pivot, and learns of it after QEMU has made it.
		if (known == stopped || known == watched) && !disk.MirrorPivoting {
			return stayed, disk
		}
		return open, disk
	case disk.Job.Type == "active-commit" && disk.Mirror == nil: // libvirt records the job before its mirror
		return open, disk
	case known == stopped && !s.Overlay && !gu.Writes(d, s.To):
		// If QEMU ends for any reason after a pivot, but before libvirt has fetched the result, libvirt drops the job as if it
		// had failed.
		return open, disk
	case known == misled && !gu.Writes(d, s.To):
		return open, disk
	case known == changing && !gu.Writes(d, s.To):
		return awaited, disk
	}
	return stayed, disk
}

// judgeVanished is judge for an image that is in none of the guest's writable disks.
func (gu *Guard) judgeVanished(d *domain.Domain, v model.Volume, s model.Switch, known evidence) (outcome, domain.Disk) {
	holds := gu.Holds.HoldsBy(d.UUID)
	held := slices.IndexFunc(holds, func(h model.Hold) bool { return h.Volume == v.ID && h.Role == model.RoleWritable })
	hasDisk := func(disk domain.Disk) bool { return disk.Target == holds[held].Position.Disk }
	if held >= 0 && s.From == "" && !slices.ContainsFunc(d.Disks, hasDisk) {
		return stayed, domain.Disk{} // it was detached
	}
	if disk, depth := gu.DiskWith(d, s.To); depth >= 0 && guarded(disk) {
		return switched, disk
	}
	if known == chosen || s.From == "" && v.Retired() {
		return stayed, domain.Disk{}
	}
	return open, domain.Disk{}
}

// Writes reports whether a guest or one of its jobs writes an image. Formatting does not count, because libvirt then
// goes on to use the image.
func (gu *Guard) Writes(d *domain.Domain, image model.ImageName) bool {
	written := func(im domain.Image) bool {
		return (im.Role.Mode() == model.ModeEX || im.Role == model.RoleShareable) && Name(gu.Resolver, im.Source) == image
	}
	return slices.ContainsFunc(d.Disks, func(disk domain.Disk) bool {
		return disk.Job.Type != "create" && slices.ContainsFunc(disk.Images(), written)
	})
}

// retire tags the image that a disk has left, and makes its new top layer usable.
func (gu *Guard) retire(ctx context.Context, d *domain.Domain, disk domain.Disk, v model.Volume, s model.Switch) error {
	chain, err := gu.chain(ctx, disk)
	if err != nil {
		return err
	}
	c := change{guest: d, disk: disk, live: true}
	if len(chain) > 0 && chain[0].Frozen() {
		c.holds = append(c.holds, model.Hold{Volume: chain[0].ID}) // see pivotedDown
	}
	var all []edit
	if s.From == "" {
		c.holds = append(c.holds, model.Hold{Volume: v.ID, Name: v.Name(), LockLV: v.LockLV, Position: model.Position{Top: true}})
	} else {
		all = append(all, gu.outdate(d, disk, v, s.From))
	}
	for _, e := range append(all, edits(c, chain)...) {
		if err := gu.apply(ctx, d, e); err != nil {
			return err
		}
	}
	return nil
}

// outdate returns the edit of v that keeps an image from being the top of a disk.
func (gu *Guard) outdate(d *domain.Domain, disk domain.Disk, v model.Volume, image model.ImageName) edit {
	e := edit{volume: v, add: []string{model.OutdatedImage{Guest: d.UUID, Disk: disk.Target, Image: image}.Tag()}}
	earlier := v.OutdatedImages(d.UUID)
	if len(earlier) < maxOutdated {
		return e
	}
	for _, o := range earlier {
		if _, depth := gu.DiskWith(d, o.Image); depth < 0 && o.Image != image {
			e.del = append(e.del, o.Tag())
		}
	}
	return e
}
