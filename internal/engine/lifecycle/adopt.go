package lifecycle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/layers"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/libvirt/running"
)

// Adopter keeps the holds of running guests consistent with their disks.
type Adopter struct {
	*env.Env
	Signals    *env.Signals
	Holds      *hold.Table
	Health     *health.Board
	Locks      *locking.Locks
	Observer   *inventory.Observer
	Resolver   *inventory.Resolver
	Reconciler *activation.Reconciler
	Tracker    *Tracker
	Layers     *layers.Guard
	Links      *layers.Links
	JobGuard   *JobGuard
	LVM        env.LVM
	Memory     Memory // optional
	Acquirer   *activation.Acquirer
	Gate       gate.Store
	// AwaitOperation and Checkpointed are those of engine.Deps.
	AwaitOperation     func(ctx context.Context, uuid string) error
	Checkpointed       func(guest string) ([]string, error)
	CheckNotInSnapshot func(context.Context, model.Volume) error
}

// Adopt creates the holds that running guests lack, for example after break-glass or a hot plug, and releases those of
// removed disks. Reconciliation then acquires the locks. all includes guests whose disks are unchanged.
// Guests that use the same VGs share a worker, which reads each VG once.
func (ad *Adopter) Adopt(ctx context.Context, workers *env.Workers, s Snapshot, all bool) {
	groups := map[string][]string{}
	for _, uuid := range slices.Sorted(maps.Keys(s.ByUUID)) {
		ad.liftAbandonedBar(s.ByUUID[uuid])
		ad.startConclusion(ctx, workers, s.ByUUID[uuid])
		doc, due := ad.due(s.ByUUID[uuid], all)
		group := ""
		if due { // a guest keeps its worker until it is adopted, so that two never handle it at once
			ad.Layers.ForgetDetached(ctx, doc.Domain)
			group = cmp.Or(ad.Tracker.guest(uuid).worker, "adopt "+strings.Join(ad.vgsOf(doc), ","))
			groups[group] = append(groups[group], uuid)
		}
		ad.Tracker.update(uuid, func(r *guestRecord) { r.worker, r.recheck = group, due && (r.recheck || all) })
	}
	adopted := func(g running.Guest, doc Document) { ad.updateLinks(ctx, workers, g, doc) }
	for group, uuids := range groups {
		workers.Go(ctx, group, func(ctx context.Context) { ad.adoptGroup(ctx, uuids, adopted) })
	}
	for _, topic := range ad.JobGuard.jobs.prune(s.ByUUID, ad.Now()) {
		ad.Health.Set(topic, nil)
	}
	running := map[string]bool{}
	for _, g := range s.ByUUID {
		running["guest "+g.Name] = true
	}
	ad.Health.ClearExcept("guest ", running)
}

// unprotectedError is why a running guest lacks a lock that it needs.
type unprotectedError struct{ error }

func (e unprotectedError) Unwrap() error { return e.error }

func (ad *Adopter) report(g running.Guest, err error) {
	t := alarm.Unadopted
	if _, unprotected := errors.AsType[unprotectedError](err); unprotected {
		t = alarm.Unprotected
	}
	ad.Health.Set("guest "+g.Name, t.If(err, alarm.About{Guest: g.Name}))
}

// due returns the status of a guest and whether it needs adoption.
func (ad *Adopter) due(g running.Guest, always bool) (Document, bool) {
	if g.Alive != running.Alive {
		return Document{}, false
	}
	doc, err := ad.Tracker.ReadStatus(g)
	if err != nil {
		ad.report(g, err)
		return doc, false
	}
	r := ad.Tracker.guest(g.UUID)
	return doc, always || r.recheck || r.adopted == nil || *r.adopted != doc.key || ad.JobGuard.jobs.due(g.UUID, doc.key, doc.Domain.HasJobs())
}

// vgsOf returns the managed VGs that a guest's disks name, without running LVM.
func (ad *Adopter) vgsOf(doc Document) []string {
	vgs := map[string]bool{}
	for _, disk := range doc.Domain.Disks {
		for _, im := range ad.JobGuard.managedImages(disk) {
			vgs[im.Ref.VG] = true
		}
	}
	return slices.Sorted(maps.Keys(vgs))
}

// adoptGroup takes a new snapshot, because it may have waited for its worker.
func (ad *Adopter) adoptGroup(ctx context.Context, uuids []string, adopted func(running.Guest, Document)) {
	s, err := ad.Tracker.Snapshot()
	if err != nil {
		return // Snapshot has reported it
	}
	ctx = inventory.WithCache(ctx)
	for _, uuid := range uuids {
		g, listed := s.ByUUID[uuid]
		if !listed {
			continue
		}
		doc, due := ad.due(g, false)
		if !due {
			continue
		}
		jobsDue := ad.JobGuard.jobs.due(uuid, doc.key, doc.Domain.HasJobs())
		err := ad.adoptGuest(ctx, s, g, doc)
		if errors.Is(err, errOutdated) {
			ad.Signals.Kick()
			continue
		}
		if ad.Memory != nil {
			err = errors.Join(err, ad.Memory.Adopted(ctx, uuid))
		}
		ad.report(g, err)
		ad.Tracker.update(uuid, func(r *guestRecord) {
			// A conclusion may have requested another adoption meanwhile.
			if r.recheck = r.recheck && s.sequence < r.adoptedAt; err == nil {
				r.adopted = &doc.key
			}
		})
		adopted(g, doc)
		if jobsDue {
			ad.JobGuard.guardJobs(ctx, g, doc, err)
		}
	}
}

// AdoptNow adopts one running guest, from a new snapshot if s is outdated; see inventory.WithCache.
func (ad *Adopter) AdoptNow(ctx context.Context, s Snapshot, g running.Guest) error {
	for {
		doc, err := ad.Tracker.ReadStatus(g)
		if err == nil {
			err = ad.adoptGuest(ctx, s, g, doc)
		}
		if !errors.Is(err, errOutdated) {
			return err
		}
		s, err = ad.Tracker.Snapshot()
		if g, err = s.ByUUID[g.UUID], cmp.Or(err, ctx.Err()); err != nil || g.Alive != running.Alive {
			return err
		}
	}
}

// errOutdated means that an adoption has changed no hold and must be repeated with a new snapshot. The pass and
// commands adopt concurrently, and an older snapshot would restore the holds of the previous disks.
var errOutdated = errors.New("the snapshot of the guest is outdated")

// adoptGuest handles each disk separately, so that one failure does not leave the others unprotected.
func (ad *Adopter) adoptGuest(ctx context.Context, s Snapshot, g running.Guest, doc Document) error {
	if s.sequence < ad.Tracker.guest(g.UUID).adoptedAt {
		return errOutdated
	}
	untagged := ad.Layers.Follow(ctx, doc.Domain)
	needs, unresolved, failed := ad.needsOf(ctx, doc)
	failed = errors.Join(failed, untagged, ad.settleSwitches(ctx, doc.Domain))
	shown := ad.shownImages(doc.Domain)
	var lacks bool
	ad.Holds.View(func(holds hold.Set) { lacks = len(lacking(holds, g.UUID, needs)) > 0 })
	a := adoption{guest: g, unresolved: unresolved}
	var err error
	if a.open, err = ad.openUnnamed(ctx, g, needs); err == nil && lacks {
		if a.now, err = ad.Observer.Observe(ctx); err == nil {
			a.grant, err = ad.recoverGrant(ctx, g, needs, a.now)
		}
	}
	if err != nil {
		return fmt.Errorf("running guest %s is not protected: %w", message.Quote(g.Name), err)
	}
	if quiet(g) && failed == nil {
		ad.closeLinks(ctx, g.UUID, needs)
	}
	change := ad.Holds.Commit(ctx, func(tx *hold.Tx) {
		missing, r := lacking(tx.Set, g.UUID, needs), ad.Tracker.recordOf(tx.Set, g.UUID)
		if s.sequence < r.adoptedAt || len(missing) > 0 && !r.deciding && (r.newerThan(s) || !lacks) {
			err = errOutdated
			return
		}
		if r.deciding || r.newerThan(s) {
			failed = nil // the hook call determines the holds
			ad.Signals.Kick()
			return
		}
		r.adoptedAt = s.sequence
		r.awaited = slices.DeleteFunc(slices.Clone(r.awaited), func(im awaitedImage) bool { return slices.Contains(shown, im) })
		a.admissions = r.admissions
		a.sameDisks = r.adopted == nil || *r.adopted == doc.key
		failed = errors.Join(failed, ad.addMissing(tx, &a, missing))
		if failed == nil {
			restoreRoles(tx, &a, needs)
		}
		if r.status.key == doc.key {
			restorePositions(tx, g.UUID, needs)
		}
		// Jobs add and remove images, so the XML is complete only while none is running.
		if quiet(g) && failed == nil {
			ad.releaseUnused(tx, &a, needs)
		}
	})
	if err != nil {
		return err
	}
	if !change.Empty() {
		ad.Signals.Kick()
	}
	if failed != nil {
		return unprotectedError{failed}
	}
	return nil
}

// needsOf returns the volumes that a running guest uses, and whether any of its paths could not be resolved.
func (ad *Adopter) needsOf(ctx context.Context, doc Document) (needs []model.Need, unresolved bool, failed error) {
	var placed []inventory.Image
	for i, w := range ad.Resolver.Walks(doc.Domain) {
		disk := doc.Domain.Disks[i]
		if disk.Job.Type == domain.JobBackup && len(ad.JobGuard.jobTargets(doc.Domain.UUID, disk)) == 0 {
			continue // unmanaged, or a command holds the target and releases it
		}
		// libvirt lists the chains that it knows, and their headers may change, so only other chains are read.
		for more := true; more; {
			found, err := ad.Resolver.Next(ctx, []inventory.Walk{w})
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

// adoption is the input for updating the holds of one guest.
type adoption struct {
	admissions
	guest      running.Guest
	open       []model.Hold          // see openUnnamed
	unresolved bool                  // a path could not be resolved, and could be any volume in open
	sameDisks  bool                  // unchanged since the last adoption, or unknown
	now        inventory.Observation // set only if a hold is missing
	grant      model.Grant           // see recoverGrant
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
		needed := slices.ContainsFunc(needs, func(n model.Need) bool { return n.Volume.ID == h.Volume }) ||
			a.unresolved && slices.ContainsFunc(a.open, func(o model.Hold) bool { return o.Volume == h.Volume })
		if h.Owner != a.guest.UUID || needed || a.awaits(h.Volume) || hold.StateOf(h) != hold.Active || !ad.Settings().Scope(h.VG()) {
			continue
		}
		ad.Log.Info("running guest no longer uses a volume", "guest", h.Guest, "volume", h.Name)
		tx.Apply(hold.Release, h)
	}
}

// recoverGrant reconstructs a grant that the journal has lost: the guest is paused by a migration and shares a writable
// volume with another host. That host is then queried before the volume becomes exclusive again.
func (ad *Adopter) recoverGrant(ctx context.Context, g running.Guest, needs []model.Need, now inventory.Observation) (model.Grant, error) {
	shared := map[string][]model.Volume{}
	byMigration := g.State == "paused" && slices.Contains([]string{"migration", "post-copy", "post-copy failed"}, g.Reason)
	for _, n := range needs {
		if v := n.Volume; byMigration && quiet(g) && n.Mode() == model.ModeEX && !now.Claimed[v.VG] && now.OfVolume(v).Lock == model.ModeSH {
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
		return named || admitted.awaits(h.Volume) || h.Phase == model.PhaseEnding || !h.Attempt.Seen || !ad.Settings().Scope(h.VG())
	})
	if len(left) == 0 {
		return nil, nil
	}
	counts, err := ad.LVM.OpenCounts(ctx)
	return slices.DeleteFunc(left, func(h model.Hold) bool { return counts[h.Volume.DMUUID()] == 0 }), err
}

// quiet reports whether no libvirt job could be changing a guest's disks.
func quiet(g running.Guest) bool {
	return (g.Job.Async == "" || g.Job.Async == "none") && (g.Job.Type == "" || g.Job.Type == "none") && !g.BlockJobs
}

// restoreRoles gives the targets of finished jobs their new role, so that the base of a commit becomes shared again.
func restoreRoles(tx *hold.Tx, a *adoption, needs []model.Need) {
	uuid := a.guest.UUID
	for _, n := range needs {
		h, _ := tx.Get(uuid, n.Volume.ID)
		if h.Phase != model.PhaseHeld || h.Role != model.RoleMirror || n.Role == h.Role || a.awaits(h.Volume) {
			continue
		}
		h.Role, h.Mode = n.Role, n.Mode()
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
		others := false
		for o := range holds.All() {
			others = others || o.Volume == h.Volume && o.Owner != h.Owner && o.Phase != model.PhaseEnding
		}
		if !others && h.Volume.VG == n.Volume.ID.VG && (same || h.Name == n.Volume.Name()) {
			return api.Errorf(api.KindLocking, "%s is not the volume that the guest was started with (UUID %s), which has been renamed; restore the original name, or shut down the guest", n.Volume.Name(), h.Volume.LV)
		}
	}
	return nil
}

// lacking returns the needs that an owner's holds do not cover.
func lacking(holds hold.Set, owner string, needs []model.Need) (missing []model.Need) {
	for _, n := range needs {
		h, ok := holds.Get(owner, n.Volume.ID)
		if !ok || h.Phase == model.PhaseEnding || !h.Mode.Covers(n.Mode()) || !h.Role.Mode().Covers(n.Role.Mode()) {
			missing = append(missing, n)
		}
	}
	return missing
}

// Settle reconciles one guest immediately, so that its holds follow a disk that has moved.
func (ad *Adopter) Settle(ctx context.Context, uuid string) error {
	if err := ad.Signals.AwaitReady(ctx); err != nil {
		return err
	}
	s, err := ad.Tracker.Snapshot()
	if err != nil {
		return err
	}
	if g, ok := s.ByUUID[uuid]; ok {
		if err := ad.AdoptNow(ctx, s, g); err != nil {
			return err
		}
		if err := ad.settleLinks(ctx, g); err != nil {
			return err
		}
		// The pass has not seen these disks, and the next change may restore the ones that it has.
		ad.Tracker.update(uuid, func(r *guestRecord) { r.adopted = nil })
	}
	ad.Tracker.syncWith(ctx, s, uuid)
	ad.Reconciler.ReconcileOwner(ctx, uuid)
	return nil
}

// adoptionConflict is hold.Set.Conflict without releasing holds: it is this guest that has the volume open.
func adoptionConflict(holds hold.Set, uuid string, n model.Need) error {
	return holds.Conflict(uuid, n, model.Actual{Lock: model.ModeOff})
}
