package lifecycle

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/layers"
	"virtlvm/internal/engine/locking"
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
	Memory     Memory
	Acquirer   *activation.Acquirer
	Gate       gate.Store
	// AllowWrites, AwaitOperation and Checkpointed are those of engine.Deps.
	AllowWrites        func(ctx context.Context, uuid, path string) error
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
	ad.Layers.ForgetUnrecorded()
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
	hasChanged := r.adopted == nil || *r.adopted != doc.key
	if always || r.recheck || hasChanged {
		return doc, true
	}
	return doc, ad.JobGuard.jobs.due(g.UUID, doc.key, doc.Domain.HasJobs())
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
	ctx = view.New(ctx)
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
		err = errors.Join(err, ad.Memory.Adopted(ctx, uuid))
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

// AdoptNow adopts one running guest, from a new snapshot if s is outdated.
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

// SyncHolds reconciles one guest immediately, so that its holds follow a disk that has moved.
func (ad *Adopter) SyncHolds(ctx context.Context, uuid string) error {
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
