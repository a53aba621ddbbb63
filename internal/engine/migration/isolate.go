package migration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/journal"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/san/lvm"
)

// staleHolds returns the holds of a guest that markStale has marked.
func (mo *Monitor) staleHolds(uuid string) []model.Hold {
	return slices.DeleteFunc(mo.Holds.HoldsBy(uuid), func(h model.Hold) bool { return !handoff.Stale(h) })
}

// fence stops a guest from writing if it is marked as stale. Isolation protects its exclusive volumes, even from a
// later resume. Pausing protects its other disks and takes it off the network. Neither waits for the other, because the
// VG or libvirt may be busy.
func (mo *Monitor) fence(ctx context.Context, uuid string) error {
	holds := mo.staleHolds(uuid)
	if len(holds) == 0 || !mo.Settings().IsolateLeftovers || mo.awaitsGate(holds[0]) {
		return nil
	}
	var pausing sync.WaitGroup
	var notPaused, notIsolated error
	if mo.guestRuns(uuid) {
		pausing.Go(func() {
			notPaused = mo.SetPaused(mo.Branch(ctx, "pause"), uuid, true)
			mo.Log.Warn("requested the pause of a stale source domain", "guest", holds[0].Guest, "err", notPaused)
		})
	}
	for _, h := range holds {
		if !mo.Settings().Scope(h.VG()) {
			continue
		}
		if err := mo.isolateOne(ctx, h); err != nil {
			notIsolated = errors.Join(notIsolated, fmt.Errorf("%s: %w", h.Name, err))
		}
	}
	pausing.Wait()
	switch {
	case notIsolated != nil:
		return fmt.Errorf("cannot be isolated from its volumes (%w)", errors.Join(notIsolated, notPaused))
	case notPaused != nil:
		return fmt.Errorf("cannot be paused (%w)", notPaused)
	}
	return nil
}

// awaitsGate reports whether libvirt is about to ask the gate for a paused source. After the refusal, it tries to reactivate the
// images, which must not meet an isolated device; see gate/restrain.go. The end of its job requests a pass.
func (mo *Monitor) awaitsGate(stale model.Hold) bool {
	snap, err := mo.Guests.Observe()
	g := snap.ByUUID[stale.Owner]
	isRecent := mo.Now().Sub(time.UnixMilli(stale.Since)).Abs() < gate.RestraintLimit
	isBeingResumed := err == nil && g.State == "paused" && handoff.Cancelled(g.Job) // in doubt, isolate
	return isBeingResumed && isRecent
}

// isolateOne loads an error table into the device of a hold. The table outlives the daemon and disappears on
// deactivation. Only linear and striped volumes qualify, because LVM inspects the underlying devices of other types.
func (mo *Monitor) isolateOne(ctx context.Context, h model.Hold) error {
	vg, lv, _ := strings.Cut(h.Name, "/")
	unlock, err := mo.Queues.Lock(ctx, vg)
	if err != nil {
		return err
	}
	defer unlock()
	ctx = context.WithoutCancel(ctx)
	// The state may have changed since the destination was queried.
	suspect, err := mo.mayBeStale(h)
	if err != nil {
		return err
	}
	if !suspect || !mo.Holds.Unchanged(h) {
		return nil
	}
	table, name, err := mo.Verifier.TableOf(ctx, h)
	if err != nil || table.All(lvm.TargetError) {
		return err
	}
	if name != lvm.MapperName(vg, lv) {
		return fmt.Errorf("its device has the unexpected name %s", name)
	}
	if !table.All(lvm.TargetLinear, lvm.TargetStriped) {
		return fmt.Errorf("its device is neither linear nor striped (targets: %s)", strings.Join(table, ", "))
	}
	vols := []model.Volume{{ID: h.Volume, VG: vg, LV: lv, LockLV: h.LockLV}}
	e, err := mo.Executor.Begin(ctx, "cut off", lvm.CutOffCmd(vg, lv), vols, journal.HoldChange{}, executor.BestEffort)
	if err != nil {
		return err
	}
	table, _, err = mo.Verifier.TableOf(ctx, h)
	done := err == nil && table.All(lvm.TargetError)
	mo.Executor.Finish(ctx, e, done, h.Name+" table: "+strings.Join(table, ", "))
	if !done {
		return errors.Join(e.Err, err, errors.New("see 'virtlvm command list --all'"))
	}
	return nil
}

// endIsolation restores the devices of a guest that has exclusive locks again.
func (mo *Monitor) endIsolation(ctx context.Context, uuid string) error {
	for _, h := range exclusiveOf(mo.Holds.HoldsBy(uuid)) {
		if err := mo.restoreOne(ctx, h); err != nil {
			return fmt.Errorf("cannot end the isolation of %s: %w", h.Name, err)
		}
	}
	return nil
}

func (mo *Monitor) restoreOne(ctx context.Context, h model.Hold) error {
	unlock, err := mo.Queues.Lock(ctx, h.VG())
	if err != nil {
		return err
	}
	defer unlock()
	ctx = context.WithoutCancel(ctx)
	table, _, err := mo.Verifier.TableOf(ctx, h)
	if err != nil || !table.All(lvm.TargetError) {
		return err
	}

	e, err := mo.Executor.Begin(ctx, "refresh", lvm.RefreshCmd(h.Name), []model.Volume{h.Target()}, journal.HoldChange{}, executor.BestEffort)
	if err != nil {
		return err
	}
	table, _, err = mo.Verifier.TableOf(ctx, h)
	done := err == nil && !table.All(lvm.TargetError)
	mo.Executor.Finish(ctx, e, done, h.Name+" table: "+strings.Join(table, ", "))
	if !done {
		return errors.Join(e.Err, err, errors.New("see 'virtlvm command list --all'"))
	}
	return nil
}

// isolated reports whether all writable volumes of a guest have an error table.
func (mo *Monitor) isolated(ctx context.Context, uuid string) bool {
	all := false
	for _, h := range mo.Holds.HoldsBy(uuid) {
		if h.Mode != model.ModeEX {
			continue
		}
		table, _, err := mo.Verifier.TableOf(ctx, h)
		if err != nil || !table.All(lvm.TargetError) {
			return false
		}
		all = true
	}
	return all
}
