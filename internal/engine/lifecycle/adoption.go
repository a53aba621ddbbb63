package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// errOutdated means that an adoption has changed no hold and must be repeated with a new snapshot. The pass and
// commands adopt concurrently, and an older snapshot would restore the holds of the previous disks.
var errOutdated = errors.New("the snapshot of the guest is outdated")

// adoption is the input for updating the holds of one running guest. It is gathered outside the state mutex.
type adoption struct {
	snapshot   Snapshot
	guest      running.Guest
	disksKey   string
	needs      []model.Need
	incomplete error          // why needs may lack volumes, or a switch of images is not recorded
	unresolved bool           // a path could not be resolved, and could be any volume in open
	open       []model.Hold   // see openUnnamed
	shown      []awaitedImage // the admitted images that the guest has begun to use
	// listsAllImages is set unless a job may be adding an image that the XML does not show yet.
	listsAllImages bool

	// These are set only if a hold was missing.
	observed bool
	now      inventory.Observation
	grant    model.Grant // see recoverGrant

	// These are set under the state mutex.
	admissions
	sameDisks bool // unchanged since the last adoption, or unknown
}

// adoptionState says whether an adoption may still change the holds.
type adoptionState int

const (
	// adoptionOutdated means that the holds reflect a later snapshot, or that one is missing which this adoption cannot add.
	adoptionOutdated adoptionState = iota
	// adoptionOvertaken means that a hook call is being decided or has come since the snapshot, and determines the holds.
	adoptionOvertaken
	// adoptionCurrent means that nothing has happened to the guest since the snapshot.
	adoptionCurrent
)

// adoptGuest makes the holds of a running guest match its disks. It handles each disk separately, so that one failure does not
// leave the others unprotected.
func (ad *Adopter) adoptGuest(ctx context.Context, s Snapshot, g running.Guest, doc Document) error {
	if s.sequence < ad.Tracker.guest(g.UUID).adoptedAt {
		return errOutdated
	}
	a, err := ad.examine(ctx, s, g, doc)
	if err != nil {
		return fmt.Errorf("running guest %s is not protected: %w", message.Quote(g.Name), err)
	}
	if a.listsAllImages && a.incomplete == nil {
		ad.closeLinks(ctx, g.UUID, a.needs)
	}

	var state adoptionState
	var failed error
	change := ad.Holds.Commit(ctx, func(tx *hold.Tx) {
		record := ad.Tracker.recordOf(tx.Set, g.UUID)
		state = a.state(tx.Set, record)
		if state == adoptionCurrent {
			failed = ad.updateHolds(tx, a, record)
		}
	})

	if state == adoptionOutdated {
		return errOutdated
	}
	if state == adoptionOvertaken || !change.Empty() {
		ad.Signals.Kick()
	}
	if failed != nil {
		return unprotectedError{failed}
	}
	return nil
}

// examine finds the volumes that a guest uses, after it has recorded the guest's switches of images.
func (ad *Adopter) examine(ctx context.Context, s Snapshot, g running.Guest, doc Document) (*adoption, error) {
	untagged := ad.Layers.Follow(ctx, doc.Domain)
	needs, unresolved, unread := ad.needsOf(ctx, doc)
	unsettled := ad.settleSwitches(ctx, doc.Domain)
	a := &adoption{
		snapshot:   s,
		guest:      g,
		disksKey:   doc.key,
		needs:      needs,
		incomplete: errors.Join(unread, untagged, unsettled),
		unresolved: unresolved,
		shown:      ad.shownImages(doc.Domain),
	}
	a.listsAllImages = quiet(g) || (!hasLibvirtJob(g) && doc.Domain.OnlyPulls())

	var lacksHolds bool
	ad.Holds.View(func(holds hold.Set) { lacksHolds = len(lacking(holds, g.UUID, needs)) > 0 })
	var err error
	a.open, err = ad.openUnnamed(ctx, g, needs)
	if err != nil || !lacksHolds {
		return a, err
	}

	a.now, err = ad.Observer.Observe(ctx)
	if err != nil {
		return nil, err
	}
	a.observed = true
	a.grant, err = ad.recoverGrant(ctx, g, needs, a.now)
	return a, err
}

func (a *adoption) state(holds hold.Set, record *guestRecord) adoptionState {
	lacksHolds := len(lacking(holds, a.guest.UUID, a.needs)) > 0
	hasLaterCall := record.newerThan(a.snapshot)
	switch {
	case a.snapshot.sequence < record.adoptedAt:
		return adoptionOutdated
	case record.deciding:
		return adoptionOvertaken
	case lacksHolds && (hasLaterCall || !a.observed):
		return adoptionOutdated
	case hasLaterCall:
		return adoptionOvertaken
	}
	return adoptionCurrent
}

// updateHolds adds the missing holds and, if all disks are known, releases the unused ones. It returns why the guest is not
// fully protected.
func (ad *Adopter) updateHolds(tx *hold.Tx, a *adoption, record *guestRecord) error {
	uuid := a.guest.UUID
	record.adoptedAt = a.snapshot.sequence
	record.awaited = slices.DeleteFunc(slices.Clone(record.awaited), func(im awaitedImage) bool { return slices.Contains(a.shown, im) })
	a.admissions = record.admissions
	a.sameDisks = record.adopted == nil || *record.adopted == a.disksKey

	conflicts := ad.addMissing(tx, a, lacking(tx.Set, uuid, a.needs))
	failed := errors.Join(a.incomplete, conflicts)
	if failed == nil {
		restoreRoles(tx, a, a.needs)
	}
	if record.status.key == a.disksKey {
		restorePositions(tx, uuid, a.needs)
	}
	if failed == nil && a.listsAllImages {
		ad.releaseUnused(tx, a, a.needs)
	}
	return failed
}

// needsOf returns the volumes that a running guest uses, and whether any of its paths could not be resolved.
func (ad *Adopter) needsOf(ctx context.Context, doc Document) (needs []model.Need, unresolved bool, failed error) {
	var placed []inventory.Image
	resolver := ad.Resolver.ForRunningGuest()
	for i, w := range resolver.Walks(doc.Domain) {
		disk := doc.Domain.Disks[i]
		if disk.Job.Type == domain.JobBackup && len(ad.JobGuard.jobTargets(doc.Domain.UUID, disk)) == 0 {
			continue // unmanaged, or a command holds the target and releases it
		}
		// libvirt lists the chains that it knows, and their headers may change, so only other chains are read.
		for more := true; more; {
			found, err := resolver.Next(ctx, []inventory.Walk{w})
			if err != nil {
				failed = errors.Join(failed, err)
				break
			}
			placed = append(placed, found...)
			more = len(found) > 0 && disk.Device == domain.DeviceQEMUArg
		}
	}
	record, err := ad.Resolver.Record(ctx, doc.Domain.UUID, placed)
	failed = errors.Join(failed, err)
	needs, err = inventory.MergeNeeds(append(record, placed...))
	unresolved = slices.ContainsFunc(placed, func(im inventory.Image) bool { return im.Err != nil || im.Absent })
	return needs, unresolved, errors.Join(failed, err)
}

// addMissing creates the holds that a running guest lacks.
func (ad *Adopter) addMissing(tx *hold.Tx, a *adoption, missing []model.Need) (failed error) {
	for _, n := range missing {
		err := renamedUnder(tx.Set, n, a.open, a.sameDisks)
		if err == nil {
			err = adoptionConflict(tx.Set, a.guest.UUID, n)
		}
		if err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		h := tx.New(a.guest.UUID, a.guest.Name, n)
		h.Attempt = model.Attempt{Seen: true, AnsweredMillis: ad.UptimeMillis()}
		if old, _ := tx.Get(h.Owner, h.Volume); old.Phase == model.PhaseHeld {
			h.Claim = old.Claim
			if old.Position.Disk == h.Position.Disk { // layers.Guard maintains it, and may have seen a later pivot
				h.Position = old.Position
			}
		}
		if prepared, ok := tx.TakeOver(h.Owner, n); ok {
			h.Claim = prepared.Claim
		}
		h = tx.Apply(hold.Acquire, h)
		if a.grant.Peer != "" && h.Mode == model.ModeEX && a.now.OfVolume(n.Volume).Lock == model.ModeSH {
			h.Grant = a.grant
			tx.Apply(hold.Share, h)
		}
		ad.Log.Info("adopted a volume of a running guest", "guest", h.Guest, "volume", h.Name, "mode", h.Mode, "shared_with", a.grant.Peer)
	}
	return failed
}

// releaseUnused releases the holds that a running guest no longer needs.
func (ad *Adopter) releaseUnused(tx *hold.Tx, a *adoption, needs []model.Need) {
	for h := range tx.All() {
		isOwnActiveHold := h.Owner == a.guest.UUID && hold.StateOf(h) == hold.Active && ad.Settings().Scope(h.VG())
		if !isOwnActiveHold {
			continue
		}
		isNamed := slices.ContainsFunc(needs, func(n model.Need) bool { return n.Volume.ID == h.Volume })
		mayBeUnresolvedDisk := a.unresolved && slices.ContainsFunc(a.open, func(o model.Hold) bool { return o.Volume == h.Volume })
		if isNamed || mayBeUnresolvedDisk || a.awaits(h.Volume) {
			continue
		}
		ad.Log.Info("running guest no longer uses a volume", "guest", h.Guest, "volume", h.Name)
		tx.Apply(hold.Release, h)
	}
}

// recoverGrant reconstructs a grant that the journal has lost: the guest is paused by a migration and shares a writable
// volume with another host. That host is then queried before the volume becomes exclusive again.
func (ad *Adopter) recoverGrant(ctx context.Context, g running.Guest, needs []model.Need, now inventory.Observation) (model.Grant, error) {
	isPausedByMigration := g.State == "paused" && slices.Contains([]string{"migration", "post-copy", "post-copy failed"}, g.Reason)
	if !isPausedByMigration || !quiet(g) {
		return model.Grant{}, nil
	}
	shared := map[string][]model.Volume{}
	for _, n := range needs {
		v := n.Volume
		if n.Mode() == model.ModeEX && !now.Claimed[v.VG] && now.OfVolume(v).Lock == model.ModeSH {
			shared[v.VG] = append(shared[v.VG], v)
		}
	}
	for _, vg := range slices.Sorted(maps.Keys(shared)) {
		holders, err := ad.Locks.HoldersOf(ctx, vg, shared[vg], locking.Hints{})
		if err != nil {
			return model.Grant{}, err
		}
		for _, v := range shared[vg] {
			for _, h := range holders[v.LockLV] {
				if !h.Self {
					return handoff.NewGrant(g.Job, h.Label()), nil
				}
			}
		}
	}
	return model.Grant{}, nil
}

// openUnnamed returns a guest's holds on open volumes that its disks no longer name.
func (ad *Adopter) openUnnamed(ctx context.Context, g running.Guest, needs []model.Need) ([]model.Hold, error) {
	admitted := ad.Tracker.guest(g.UUID).admissions
	left := slices.DeleteFunc(ad.Holds.HoldsBy(g.UUID), func(h model.Hold) bool {
		named := slices.ContainsFunc(needs, func(n model.Need) bool { return n.Volume.ID == h.Volume })
		wasInUse := h.Phase != model.PhaseEnding && h.Attempt.Seen && ad.Settings().Scope(h.VG())
		return named || admitted.awaits(h.Volume) || !wasInUse
	})
	if len(left) == 0 {
		return nil, nil
	}
	counts, err := ad.LVM.OpenCounts(ctx)
	return slices.DeleteFunc(left, func(h model.Hold) bool { return counts[h.Volume.DMUUID()] == 0 }), err
}

// quiet reports whether no libvirt job could be changing a guest's disks.
func quiet(g running.Guest) bool { return !hasLibvirtJob(g) && !g.BlockJobs }

// hasLibvirtJob reports whether libvirt is working on a guest, apart from block jobs.
func hasLibvirtJob(g running.Guest) bool {
	isNone := func(job string) bool { return job == "" || job == "none" }
	return !isNone(g.Job.Async) || !isNone(g.Job.Type)
}

// restoreRoles gives the targets of finished jobs their new role, so that the base of a commit becomes shared again.
func restoreRoles(tx *hold.Tx, a *adoption, needs []model.Need) {
	uuid := a.guest.UUID
	for _, n := range needs {
		h, _ := tx.Get(uuid, n.Volume.ID)
		wasJobTarget := h.Phase == model.PhaseHeld && h.Role == model.RoleMirror
		if !wasJobTarget || n.Role == h.Role || a.awaits(h.Volume) {
			continue
		}
		h.Role = n.Role
		h.Mode = n.Mode()
		tx.Amend(h)
		tx.TakeOver(uuid, n) // the target of a pivot
	}
}

// restorePositions completes the holds of an older release, and those of a disk that was detached and attached again.
func restorePositions(tx *hold.Tx, uuid string, needs []model.Need) {
	for _, n := range needs {
		if h, ok := tx.Get(uuid, n.Volume.ID); ok && h.Position.Disk == "" {
			tx.Place(hold.KeyOf(h), n.Position(uuid))
		}
	}
}

// renamedUnder refuses to adopt a volume if the guest still has its renamed predecessor open. open and same are as in
// adoption. A volume with other owners is open anyway and proves nothing.
func renamedUnder(holds hold.Set, n model.Need, open []model.Hold, same bool) error {
	for _, h := range open {
		hasOtherOwner := false
		for o := range holds.All() {
			if o.Volume == h.Volume && o.Owner != h.Owner && o.Phase != model.PhaseEnding {
				hasOtherOwner = true
			}
		}
		tookItsPlace := h.Volume.VG == n.Volume.ID.VG && (same || h.Name == n.Volume.Name())
		if tookItsPlace && !hasOtherOwner {
			return api.Errorf(api.KindLocking, "%s is not the volume that the guest was started with (UUID %s), which has been renamed; "+
				"restore the original name, or shut down the guest", n.Volume.Name(), h.Volume.LV)
		}
	}
	return nil
}

// lacking returns the needs that an owner's holds do not cover.
func lacking(holds hold.Set, owner string, needs []model.Need) (missing []model.Need) {
	for _, n := range needs {
		h, ok := holds.Get(owner, n.Volume.ID)
		isHeld := ok && h.Phase != model.PhaseEnding
		suffices := h.Mode.Covers(n.Mode()) && h.Role.Mode().Covers(n.Role.Mode())
		if !isHeld || !suffices {
			missing = append(missing, n)
		}
	}
	return missing
}

// adoptionConflict is hold.Set.Conflict without releasing holds: it is this guest that has the volume open.
func adoptionConflict(holds hold.Set, uuid string, n model.Need) error {
	return holds.Conflict(uuid, n, model.Actual{Lock: model.ModeOff})
}
