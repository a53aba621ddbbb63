package activation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/lvm"
	"virtlvm/internal/model"
	"virtlvm/internal/run"
	"virtlvm/internal/store"
)

// Reconciler brings held volumes to the modes that their holds want.
type Reconciler struct {
	*env.Env
	Holds    *hold.Table
	Health   *health.Board
	Queues   *executor.Queues
	Executor *executor.Executor
	Scope    *locking.Scope
	Locks    *locking.Locks
	Observer *inventory.Observer
	Catalog  *inventory.Catalog
	History  *handoff.History
	Verifier *Verifier
	Claimer  *Claimer
	LVM      env.LVM
	Leases   env.Leases
}

// ReconcileVG brings the held volumes of one VG to what their holds want. What cannot be
// done now is reported and tried again at the next look.
func (rc *Reconciler) ReconcileVG(ctx context.Context, vg string) {
	if !rc.Settings().Scope(vg) {
		rc.forgetEnding(ctx, vg)
		return
	}
	unlock, err := rc.Queues.Lock(ctx, vg)
	if err != nil {
		rc.reportUnobservable(vg, err)
		return
	}
	defer unlock()
	rc.reconcileLocked(context.WithoutCancel(ctx), vg)
}

// forgetEnding forgets what is ending in a VG that was taken out of scope while guests ran: it is no longer ours to touch.
func (rc *Reconciler) forgetEnding(ctx context.Context, vg string) {
	change := rc.Holds.Commit(ctx, func(tx *hold.Tx) {
		for h := range tx.All() {
			if h.VG() == vg && h.Phase == model.PhaseEnding {
				tx.Delete(h)
				rc.Log.Warn("a volume is left as it is, with its lock: its volume group is not managed any more; 'lvchange -an' gives it up", "volume", h.Name, "guest", h.Guest)
			}
		}
	})
	if len(change.Delete) > 0 {
		rc.reportPending(nil, nil)
	}
}

// reconcileLocked is ensureVG with the VG's turn taken.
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
	jobs := rc.targets(vg, now)
	due := map[model.LockMode][]target{}
	for _, j := range jobs {
		if !j.done() && j.due() {
			due[j.want] = append(due[j.want], j)
		}
	}
	if err := now.Usable(vg); err != nil {
		if now.Locks.LockdRunning && rc.dropInactive(ctx, vg, jobs, now) {
			return
		}
		// Deactivating now would lose the device and keep the lease: wait.
		rc.Health.SetVG(vg, err)
		rc.reportPending(jobs, err)
		return
	}
	rc.Health.SetVG(vg, nil)
	told := map[model.Grant]bool{}
	rc.settle(ctx, jobs, told)
	// The newest look is enough: nobody else changes the VG from here meanwhile. nil: what
	// there is now is not known.
	last := rc.deactivate(ctx, due[model.ModeOff], &now, told)
	last = rc.activate(ctx, model.ModeEX, due[model.ModeEX], last)
	last = rc.activate(ctx, model.ModeSH, due[model.ModeSH], last)
	if last == nil {
		if now, err = rc.Observer.Observe(ctx); err != nil {
			rc.Health.SetVG(vg, err)
			return
		}
		last = &now
	}
	now = *last
	rc.Observer.Store(vg, now)
	jobs = rc.targets(vg, now)
	rc.settle(ctx, jobs, told)
	rc.reportPending(rc.targets(vg, now), nil)
}

// dropInactive ends what ends by itself where the lockspace of a VG is not started: without a device nothing is
// held. An operator's hold ends with the VG, which somebody has removed. It reports whether none is left.
func (rc *Reconciler) dropInactive(ctx context.Context, vg string, jobs []target, now inventory.Observation) bool {
	if slices.ContainsFunc(jobs, func(j target) bool { return !j.have.Is(model.ModeOff) }) {
		return false
	}
	if slices.ContainsFunc(jobs, func(j target) bool { return slices.ContainsFunc(j.holds, hold.Idle) }) {
		if inv, err := rc.Catalog.List(ctx, vg); err == nil && inv == nil {
			rc.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool { return hold.Idle(h) && strings.HasPrefix(h.Name, vg+"/") })
		}
	}
	rc.settle(ctx, rc.targets(vg, now), map[model.Grant]bool{})
	rc.reportPending(nil, nil)
	return len(rc.targets(vg, now)) == 0
}

// settle forgets the ending holds of volumes that are off, or that another hold needs, and those that were
// taken from a command. The other ends of migrations that have been told already hear nothing.
func (rc *Reconciler) settle(ctx context.Context, jobs []target, told map[model.Grant]bool) {
	change := rc.Holds.Commit(ctx, func(tx *hold.Tx) {
		settleRetained(tx, jobs)
		for _, j := range jobs {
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
	rc.History.NotifyEnded(change.Delete, told)
}

// deactivate deactivates with one command, and knows that exit code 0 is no proof. It takes
// and returns the newest look, nil where there is none. Who waits for the volumes on the other
// end of a migration is told before the volumes are looked at: he reads the lease himself.
func (rc *Reconciler) deactivate(ctx context.Context, jobs []target, now *inventory.Observation, told map[model.Grant]bool) *inventory.Observation {
	vols := rc.closed(ctx, rc.currentNames(ctx, jobs))
	if len(vols) == 0 {
		return now
	}
	var waited []model.Hold
	for _, j := range jobs {
		waited = append(waited, j.holds...)
	}
	after, _ := rc.apply(ctx, "deactivate", lvm.DeactivateCmd(model.Names(vols)...), model.ModeOff, vols, now, func() { rc.History.NotifyEnded(waited, told) })
	return after
}

// apply runs one command that brings volumes to a mode, and notes for each that is not in
// it why. It takes and returns the newest look. untold are those that are not as wanted
// although LVM said nothing of them. ran, if not nil, is called when the command says that it is done.
func (rc *Reconciler) apply(ctx context.Context, kind string, cmd run.Cmd, want model.LockMode, vols []model.Volume, now *inventory.Observation, ran func()) (after *inventory.Observation, unreported []model.Volume) {
	e, err := rc.Executor.Begin(ctx, kind, cmd, vols, store.HoldChange{}, executor.BestEffort)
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
	var said *lvm.Error
	_ = errors.As(e.Err, &said) // else it said nothing of any
	for _, v := range wrong {
		rc.Health.SetFailure([]model.Volume{v}, rc.Verifier.explain(ctx, e, []model.Volume{v}, *after))
		if said != nil {
			if _, told := said.Of(v.Name()); told {
				continue
			}
		}
		unreported = append(unreported, v)
	}
	return after, unreported
}

// closed keeps the volumes that nothing has open: lvchange would try for seconds, and
// fail.
func (rc *Reconciler) closed(ctx context.Context, vols []model.Volume) []model.Volume {
	if len(vols) == 0 {
		return nil
	}
	open, err := rc.LVM.OpenCounts(ctx)
	if err != nil {
		rc.Health.SetFailure(vols, fmt.Errorf("cannot tell whether it is open: %w", err))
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

// currentNames keeps the volumes whose device still carries the name we know: after a rename the
// old name may belong to somebody else's volume.
func (rc *Reconciler) currentNames(ctx context.Context, jobs []target) []model.Volume {
	if len(jobs) == 0 {
		return nil
	}
	devices, err := rc.LVM.Devices()
	if err != nil {
		rc.Log.Error("cannot read devices", "err", err)
		return nil
	}
	var vols []model.Volume
	for _, j := range jobs {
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

// renamed finds a volume's name now by its uuid and corrects its holds.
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
		if !inv.Unlocked { // somebody has removed it, which nobody's hold can undo
			rc.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool { return h.Volume == v.ID && hold.Idle(h) })
		}
	}
	return v, fmt.Errorf("volume %s (uuid %s) is no longer there", v.Name(), v.ID.LV)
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

// activate takes the locks that running guests need and do not have, with one command: LVM
// goes on to the next volume where one is refused, and each refusal is an alarm. What LVM
// said nothing of is tried alone, so that a volume it chokes on keeps no other waiting. It
// takes and returns the newest look.
func (rc *Reconciler) activate(ctx context.Context, mode model.LockMode, jobs []target, now *inventory.Observation) *inventory.Observation {
	if len(jobs) > 0 && rc.Scope.Claimed(jobs[0].volume.VG) {
		return rc.Claimer.converge(ctx, jobs, now)
	}
	vols := rc.currentNames(ctx, jobs)
	if mode == model.ModeEX {
		vols = rc.convertible(ctx, vols, now)
	}
	if len(vols) == 0 {
		return now
	}
	now, unreported := rc.apply(ctx, "activate", lvm.ActivateCmd(mode, model.Names(vols)...), mode, vols, now, nil)
	if len(vols) == 1 {
		return now
	}
	for _, v := range unreported {
		now, _ = rc.apply(ctx, "activate", lvm.ActivateCmd(mode, v.Name()), mode, []model.Volume{v}, now, nil)
	}
	return now
}

// ReconcileOwner brings the VGs of a guest's holds to what is wanted.
func (rc *Reconciler) ReconcileOwner(ctx context.Context, uuid string) {
	for _, vg := range rc.Holds.VGs(uuid) {
		rc.ReconcileVG(ctx, vg)
	}
}

// settleRetained drops the holds for nobody of volumes that somebody needs, or that
// somebody else has deactivated: those are never taken again. A volume that is neither
// exclusive nor off is given up. It must be called with rc.mu held.
func settleRetained(tx *hold.Tx, jobs []target) {
	for _, j := range jobs {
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
