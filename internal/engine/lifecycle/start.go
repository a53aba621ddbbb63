package lifecycle

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/layers"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// The start of a guest. libvirt calls the hooks prepare, start and started in this order, and each can refuse.
//
// Steps of prepare:
//  1. Refuse if the guest may have a QEMU on this host, and store the tags that its previous run still owes.
//  2. If this is the launch of an incoming migration, have the source confirm it, and continue with step 5. The migrate hook
//     has acquired its volumes.
//  3. Acquire the record and the backing chains, all or none. Each hold is journalled before LVM locks its volume, and the lock
//     is read back. Another host's lock, another owner on this host, or a tag of outdated content refuses the start.
//  4. Confirm the sources of an unfinished import. Check the chains against their links, which undoes a block pull whose data
//     was lost, and clear the gate's state.
//  5. Check saved memory against the locked volumes, remove the dirty bitmaps that would fail a revert, and make libvirt's pools
//     list the volumes.
//  6. Let the registry check the definition and open the run.
//
// start precedes QEMU, and started precedes its first instruction. Both confirm that the locks are still held, and void the
// marks of saved memory before the guest can write.
//
// Commit point: the verdict on prepare, which is journalled with the time of the answer. From then on, only evidence ends the
// holds: the release hook, the exit of QEMU or of the libvirtd that asked, or StartGrace without a QEMU. So start and
// started do not roll a refusal back: libvirt follows it with the release hook. A hook that exits before its verdict has refused
// the start, so Hooks.judge then releases the holds of a QEMU that has not been observed.
//
// After a crash: without a verdict the hook refuses, and the next daemon waits for the LVM commands of this one and releases
// the holds that have no answer. With a verdict, it keeps them until it has evidence; see Tracker.assess. A crash of the
// host ends all holds, and the locks expire with its leases.

// prepare decides whether a guest may start on this host.
func (hk *Hooks) prepare(ctx context.Context, call api.HookCall, d *domain.Domain) (err error) {
	request := requestFor(call)
	hk.Tracker.setUnmanaged(d.UUID, nil)
	if err := hk.mustBeGone(d); err != nil {
		return err
	}
	if err := hk.Tracker.Layers.Starting(ctx, d.UUID); err != nil {
		return err
	}
	isMigration, err := hk.Migrations.Prepare(ctx, request, call)
	if err != nil {
		return err
	}

	var images []inventory.Image
	if !isMigration {
		request.Saved, err = hk.Saved(call.Guest)
		if err != nil {
			return api.NewError(api.KindUnknown, err.Error())
		}
		request.Circumstances = layers.Circumstances{
			Reverting: func() bool { return hk.Memory.Reverting(ctx, call) },
			LastRun:   func() time.Time { return hk.Runs.Last(d.UUID) },
		}
		images, err = hk.acquire(ctx, request, d)
		if err != nil {
			return err
		}
	}

	// The rollback. Up to here, any holds of the guest belong to a QEMU or a migration, and must survive a refusal.
	defer func() {
		if err != nil {
			hk.Tracker.Abandon(context.WithoutCancel(ctx), d.UUID)
		}
	}()

	if !isMigration {
		if err := hk.checkSources(ctx, images); err != nil {
			return err
		}
		images, err = hk.checkLinks(ctx, request, d, images)
		if err != nil {
			return err
		}
		if err := hk.Tracker.Layers.RetireBelowReused(ctx, d, request.Start(images, true)); err != nil {
			return err
		}
		hk.Tracker.setUnmanaged(d.UUID, images)
		if err := hk.Migrations.Starting(d.UUID); err != nil {
			return err
		}
	}
	if err := hk.Memory.Preparing(ctx, call, d); err != nil {
		return err
	}
	hk.Bitmaps.Starting(ctx, d)
	if err := hk.Publisher.Publish(ctx, d.UUID, d); err != nil {
		return err
	}
	return hk.Registry.Starting(ctx, d)
}

// start decides whether libvirt may execute QEMU.
func (hk *Hooks) start(ctx context.Context, call api.HookCall, d *domain.Domain) error {
	if err := hk.ensureHeld(ctx, call, d); err != nil {
		return err
	}
	return hk.Memory.Launching(ctx, d.UUID)
}

// started decides whether a QEMU that has opened its disks may run, or receive a migration.
func (hk *Hooks) started(ctx context.Context, call api.HookCall, d *domain.Domain) error {
	if err := hk.Migrations.CheckCopiedDisks(ctx, requestFor(call)); err != nil {
		return err
	}
	if err := hk.Migrations.CheckShareableDisks(d); err != nil {
		return err
	}
	if err := hk.Migrations.Promise(ctx, d); err != nil {
		return err
	}
	if err := hk.ensureHeld(ctx, call, d); err != nil {
		return err
	}
	if err := hk.Memory.Launched(ctx, d.UUID); err != nil {
		return err
	}
	hk.openRun(ctx, call)
	hk.Registry.Started(ctx, d.UUID)
	return nil
}

// mustBeGone refuses to start a guest that may already have a QEMU here. libvirt loses track of a QEMU that it cannot
// kill.
func (hk *Hooks) mustBeGone(d *domain.Domain) error {
	snap, err := hk.Guests.Observe()
	if err != nil {
		return api.Errorf(api.KindUnknown, "cannot determine whether the guest is already running on this host: %v", err)
	}
	switch snap.Liveness(d.UUID, d.Name) {
	case running.Gone:
		return nil
	case running.Alive:
		return api.Errorf(api.KindHeld, "the guest already has a QEMU process on this host (pid %d); that process must exit first",
			snap.ByUUID[d.UUID].PID)
	case running.Unknown:
	}
	return api.NewError(api.KindUnknown, "cannot determine whether the guest already has a QEMU process on this host; "+
		"check its status file in /run/libvirt/qemu and its process")
}

// acquire locks all volumes of a guest or none, and returns its images. The registry sees the top images before any is locked.
func (hk *Hooks) acquire(ctx context.Context, request activation.Request, d *domain.Domain) ([]inventory.Image, error) {
	request.Check = func(ctx context.Context, top []inventory.Image) error { return hk.Registry.Preparing(ctx, d, top) }
	images, err := hk.Acquirer.AcquireDomain(ctx, request, hk.Resolver.Walks(d))
	if api.KindOf(err) != api.KindHeld {
		return images, err
	}
	holderGaveWay, refusal := hk.Registry.Contended(ctx, d)
	if refusal != nil {
		return nil, api.WrapError(api.KindHeld, err.Error()+"; also, "+refusal.Error(), err)
	}
	if holderGaveWay {
		return hk.Acquirer.AcquireDomain(ctx, request, hk.Resolver.Walks(d))
	}
	return images, err
}

// checkSources refuses a guest that is still being imported, unless this host has its sources as they were.
func (hk *Hooks) checkSources(ctx context.Context, images []inventory.Image) error {
	for _, image := range images {
		if !image.Need.Volume.Importing() {
			continue
		}
		if err := hk.CheckSource(ctx, image.Need.Volume); err != nil {
			return err
		}
	}
	return nil
}

// checkLinks also acquires the backing images that a block pull has dropped too early. It returns all images of the guest.
func (hk *Hooks) checkLinks(
	ctx context.Context, request activation.Request, d *domain.Domain, images []inventory.Image,
) ([]inventory.Image, error) {
	relinked, err := hk.Adopter.Links.CheckStart(ctx, d, images)
	if err != nil {
		return nil, err
	}
	if relinked {
		return hk.Acquirer.AcquireDomain(ctx, request, hk.Resolver.Walks(d))
	}
	return images, nil
}

// ensureHeld acquires the volumes of a guest again, all or none, unless they are as the prepare hook has left them.
func (hk *Hooks) ensureHeld(ctx context.Context, call api.HookCall, d *domain.Domain) error {
	if hk.holdsAll(ctx, d) {
		return nil
	}
	images, err := hk.Acquirer.AcquireDomain(ctx, requestFor(call), hk.Resolver.Walks(d))
	hk.Tracker.setUnmanaged(d.UUID, images)
	return err
}

// holdsAll reports whether all volumes of a domain are already held in their wanted mode, as they are after the prepare
// hook.
func (hk *Hooks) holdsAll(ctx context.Context, d *domain.Domain) bool {
	held, all := hk.heldFor(d)
	if !all || len(held) == 0 {
		return all
	}
	now, err := hk.Observer.Observe(ctx)
	if err != nil {
		return false
	}
	for _, h := range held {
		if !now.OfHold(h).Is(h.Wanted()) {
			return false
		}
	}
	return true
}

// heldFor returns a guest's holds on the volumes of its domain, and whether they cover every managed one.
func (hk *Hooks) heldFor(d *domain.Domain) (held []model.Hold, all bool) {
	byName := map[string]model.Hold{}
	for _, h := range hk.Holds.HoldsBy(d.UUID) {
		if h.Phase != model.PhaseEnding {
			byName[h.Name] = h
		}
	}
	passed := hk.Tracker.guest(d.UUID).unmanaged
	for _, disk := range d.Disks {
		for _, im := range disk.Images() {
			ref, isLV, err := hk.Disks.Resolver.Resolve(im.Source)
			if err != nil {
				return nil, false
			}
			name := ref.VG + "/" + ref.LV
			if !isLV || slices.Contains(passed, name) {
				continue
			}
			h, ok := byName[name]
			if !ok || !h.Mode.Covers(im.Role.Mode()) {
				return nil, false
			}
			held = append(held, h)
		}
	}
	return held, true
}
