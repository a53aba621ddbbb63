package activation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/base/batch"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/journal"
	"virtlvm/internal/san/lvm"
)

// Reconciler brings held volumes to the modes that their holds want.
type Reconciler struct {
	*env.Env
	Holds     *hold.Table
	Health    *health.Board
	Queues    *executor.Queues
	Executor  *executor.Executor
	Locks     *locking.Locks
	Observer  *inventory.Observer
	Catalog   *inventory.Catalog
	History   *handoff.History
	Verifier  *Verifier
	Protocols *Protocols
	LVM       env.LVM
	// BeforeRepair, if set, is called for each volume that is about to be changed.
	BeforeRepair func(context.Context, model.Volume, model.Actual)

	waiting batch.Queue[struct{}]
}

// ReconcileVG brings the held volumes of a VG to their wanted modes. Failures are reported, and the next pass retries
// them.
func (rc *Reconciler) ReconcileVG(ctx context.Context, vg string) {
	if !rc.Settings().Scope(vg) {
		rc.forgetEnding(ctx, vg)
		return
	}
	// One pass serves every caller that has changed its holds by then.
	err := rc.waiting.Do(ctx, rc.Resumed, vg, struct{}{}, func(take batch.Take[struct{}]) error {
		unlock, err := rc.Queues.Lock(ctx, vg)
		if err != nil {
			return err
		}
		defer unlock()
		take(nil)
		rc.reconcileLocked(context.WithoutCancel(ctx), vg)
		return nil
	})
	if err != nil {
		rc.reportUnobservable(vg, err)
	}
}

// forgetEnding drops the releasing holds of a VG that has left the scope, without touching its volumes.
func (rc *Reconciler) forgetEnding(ctx context.Context, vg string) {
	change := rc.Holds.Commit(ctx, func(tx *hold.Tx) {
		for h := range tx.All() {
			if h.VG() == vg && h.Phase == model.PhaseEnding {
				tx.Delete(h)
				rc.Log.Warn("volume remains active and locked because its volume group is no longer managed; release it with 'lvchange -an'", "volume", h.Name, "guest", h.Guest)
			}
		}
	})
	if len(change.Delete) > 0 {
		rc.reportPending(nil, nil)
	}
}

// reconcileLocked is ReconcileVG for a caller that holds the VG lock.
func (rc *Reconciler) reconcileLocked(ctx context.Context, vg string) {
	stuckErr := rc.Queues.Check(vg)
	if stuckErr != nil {
		rc.reportUnobservable(vg, stuckErr)
		return
	}
	now, err := rc.observe(ctx, vg)
	if err != nil {
		rc.reportUnobservable(vg, err)
		return
	}
	targets := rc.targets(vg, now)
	due := map[model.LockMode][]target{}
	for _, j := range targets {
		if !j.done() && j.due() {
			due[j.want] = append(due[j.want], j)
			if rc.BeforeRepair != nil {
				rc.BeforeRepair(ctx, j.volume, j.have)
			}
		}
	}
	if err := now.Usable(vg); err != nil {
		if now.Locks.LockdRunning && rc.dropInactive(ctx, vg, targets, now) {
			return
		}
		// Deactivating now would remove the device but keep the lease.
		rc.Health.SetVG(vg, err)
		rc.reportPending(targets, err)
		return
	}
	rc.Health.SetVG(vg, nil)
	notified := map[model.Grant]bool{}
	rc.settle(ctx, targets, notified)

	after, err := rc.change(ctx, vg, due, now, notified)
	if err != nil {
		rc.Health.SetVG(vg, err)
		return
	}
	rc.Observer.Store(vg, after)
	rc.settle(ctx, rc.targets(vg, after), notified)
	rc.reportPending(rc.targets(vg, after), nil)
}

// change brings volumes to the modes that are due, and returns the state of the host afterwards. Under the VG lock, an
// observation stays valid until the next change. Each step therefore passes on its last one, or nil if it could not make one.
func (rc *Reconciler) change(
	ctx context.Context, vg string, due map[model.LockMode][]target, before inventory.Observation, notified map[model.Grant]bool,
) (inventory.Observation, error) {
	afterReleases := rc.deactivate(ctx, due[model.ModeOff], &before, notified)
	afterExclusive := rc.Protocols.For(vg).converge(ctx, model.ModeEX, due[model.ModeEX], afterReleases)
	afterShared := rc.Protocols.For(vg).converge(ctx, model.ModeSH, due[model.ModeSH], afterExclusive)
	if afterShared == nil {
		return rc.Observer.Observe(ctx)
	}
	return *afterShared, nil
}

// dropInactive drops holds in a VG that has no lockspace and no active volumes. Operator holds are dropped only if the
// VG was removed. It reports whether no hold remains.
func (rc *Reconciler) dropInactive(ctx context.Context, vg string, targets []target, now inventory.Observation) bool {
	if slices.ContainsFunc(targets, func(j target) bool { return !j.have.Is(model.ModeOff) }) {
		return false
	}
	if slices.ContainsFunc(targets, func(j target) bool { return slices.ContainsFunc(j.holds, hold.Idle) }) {
		if inv, err := rc.Catalog.List(ctx, vg); err == nil && inv == nil {
			rc.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool { return hold.Idle(h) && strings.HasPrefix(h.Name, vg+"/") })
		}
	}
	rc.settle(ctx, rc.targets(vg, now), map[model.Grant]bool{})
	rc.reportPending(nil, nil)
	return len(rc.targets(vg, now)) == 0
}

// settle deletes releasing holds whose volume is inactive or needed by another owner, and ends command holds that lost
// their lock. Each migration peer is notified once.
func (rc *Reconciler) settle(ctx context.Context, targets []target, notified map[model.Grant]bool) {
	change := rc.Holds.Commit(ctx, func(tx *hold.Tx) {
		settleRetained(tx, targets)
		for _, j := range targets {
			if j.want == model.ModeOff && !j.done() {
				continue
			}
			for _, h := range j.holds {
				cur, ok := tx.Get(h.Owner, h.Volume)
				switch {
				case !ok || cur.Phase != h.Phase:
				case j.lost(h) && j.have.Active:
					tx.Apply(hold.Release, h)
				case h.Phase == model.PhaseEnding || j.lost(h):
					tx.Delete(h)
				}
			}
		}
	})
	rc.History.NotifyEnded(change.Delete, notified)
}

// deactivate deactivates closed volumes with one command and returns the latest observation, or nil. Migration peers
// are notified before verification, because they read the lease themselves.
func (rc *Reconciler) deactivate(ctx context.Context, targets []target, now *inventory.Observation, notified map[model.Grant]bool) *inventory.Observation {
	vols := rc.closed(ctx, rc.currentNames(ctx, targets))
	if len(vols) == 0 {
		return now
	}
	var waited []model.Hold
	for _, j := range targets {
		waited = append(waited, j.holds...)
	}
	after, _ := rc.apply(ctx, "deactivate", lvm.DeactivateCmd(model.Names(vols)...), model.ModeOff, vols, now, func() { rc.History.NotifyEnded(waited, notified) })
	return after
}

// apply runs one command and records why any volume did not reach the mode. It returns the latest observation and the
// volumes that failed without a diagnostic. The optional ran is called as soon as the command reports success.
func (rc *Reconciler) apply(ctx context.Context, kind string, cmd run.Cmd, want model.LockMode, vols []model.Volume, now *inventory.Observation, ran func()) (after *inventory.Observation, unreported []model.Volume) {
	e, err := rc.Executor.Begin(ctx, kind, cmd, vols, journal.HoldChange{}, executor.BestEffort)
	if err != nil {
		return now, nil
	}
	if ran != nil && e.Err == nil {
		ran()
	}
	after, wrong, err := rc.Verifier.compare(ctx, e, want, vols)
	if err != nil {
		rc.Health.SetFailure(vols, err)
		return nil, nil
	}
	var lvmErr *lvm.Error
	_ = errors.As(e.Err, &lvmErr) // nil if LVM named no volume
	for _, v := range wrong {
		rc.Health.SetFailure([]model.Volume{v}, rc.Verifier.explain(ctx, e, []model.Volume{v}, *after))
		if lvmErr != nil {
			if _, notified := lvmErr.Of(v.Name()); notified {
				continue
			}
		}
		unreported = append(unreported, v)
	}
	return after, unreported
}

// closed returns the volumes that are not open. lvchange would retry an open one for seconds and then fail.
func (rc *Reconciler) closed(ctx context.Context, vols []model.Volume) []model.Volume {
	if len(vols) == 0 {
		return nil
	}
	open, err := rc.LVM.OpenCounts(ctx)
	if err != nil {
		rc.Health.SetFailure(vols, fmt.Errorf("cannot determine whether it is open: %w", err))
		return nil
	}
	var all []model.Volume
	for _, v := range vols {
		if open[v.ID.DMUUID()] > 0 {
			rc.Health.SetFailure([]model.Volume{v}, fmt.Errorf("it is open on this host: %s", rc.Verifier.usedBy(v)))
			continue
		}
		all = append(all, v)
	}
	return all
}

// currentNames returns the volumes under their current names. After a rename, the old name may belong to an unrelated
// volume.
func (rc *Reconciler) currentNames(ctx context.Context, targets []target) []model.Volume {
	if len(targets) == 0 {
		return nil
	}
	devices, err := rc.LVM.Devices()
	if err != nil {
		rc.Log.Error("cannot read devices", "err", err)
		return nil
	}
	var vols []model.Volume
	for _, j := range targets {
		v := j.volume
		dev, active := devices[v.ID.DMUUID()]
		if active && dev.Name != lvm.MapperName(v.VG, v.LV) || !active {
			if v, err = rc.renamed(ctx, v); err != nil {
				rc.Health.SetFailure([]model.Volume{j.volume}, err)
				continue
			}
		}
		vols = append(vols, v)
	}
	return vols
}

// renamed finds a volume by UUID and updates the name in its holds.
func (rc *Reconciler) renamed(ctx context.Context, v model.Volume) (model.Volume, error) {
	inv, err := rc.Catalog.List(ctx, v.VG)
	if err != nil {
		return v, err
	}
	if inv != nil {
		for _, now := range inv.ByName {
			if now.ID == v.ID {
				rc.rename(ctx, v.ID, now.Name())
				return now, nil
			}
		}
		if !inv.Unlocked { // the volume was removed
			rc.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool { return h.Volume == v.ID && hold.Idle(h) })
		}
	}
	return v, fmt.Errorf("volume %s (UUID %s) no longer exists", v.Name(), v.ID.LV)
}

func (rc *Reconciler) rename(ctx context.Context, id model.VolumeID, name string) {
	rc.Holds.Commit(ctx, func(tx *hold.Tx) {
		for h := range tx.All() {
			if h.Volume == id && h.Name != name {
				h.Name = name
				tx.Amend(h)
			}
		}
	})
}

// ReconcileOwner reconciles the VGs in which an owner has holds.
func (rc *Reconciler) ReconcileOwner(ctx context.Context, uuid string) {
	for _, vg := range rc.Holds.VGs(uuid) {
		rc.ReconcileVG(ctx, vg)
	}
}

// settleRetained drops retained holds whose volume is needed locally or was deactivated out of band, and releases those
// whose mode has changed.
func settleRetained(tx *hold.Tx, targets []target) {
	for _, j := range targets {
		h, ok := tx.Get(model.OwnerRetained, j.volume.ID)
		if !ok || h.Phase != model.PhaseHeld {
			continue
		}
		needed := false
		for _, other := range j.holds {
			needed = needed || other.Owner != model.OwnerRetained && other.Phase != model.PhaseEnding
		}
		switch {
		case needed, j.have.Is(model.ModeOff):
			tx.Delete(h)
		case !j.have.Is(h.Mode):
			tx.Apply(hold.Release, h)
		}
	}
}
