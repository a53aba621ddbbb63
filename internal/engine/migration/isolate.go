package migration

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"virtlvm/internal/engine/executor"
	"virtlvm/internal/lvm"
	"virtlvm/internal/model"
	"virtlvm/internal/store"
)

// isolate loads an error table into the writable devices of a stale source domain, so that resuming it cannot corrupt
// them. The table outlives the daemon and disappears on deactivation. Only linear volumes are isolated, because LVM
// inspects the underlying devices of other types.
func (mo *Monitor) isolate(ctx context.Context, uuid string, grant model.Grant) error {
	var failed error
	for _, h := range mo.Holds.HoldsBy(uuid) {
		if h.Phase != model.PhaseLent || h.Grant != grant || !mo.Settings().Scope(h.VG()) {
			continue
		}
		if err := mo.isolateOne(ctx, h); err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s: %w", h.Name, err))
		}
	}
	return failed
}

func (mo *Monitor) isolateOne(ctx context.Context, h model.Hold) error {
	vg, lv, _ := strings.Cut(h.Name, "/")
	unlock, err := mo.Queues.Lock(ctx, vg)
	if err != nil {
		return err
	}
	defer unlock()
	ctx = context.WithoutCancel(ctx)
	// The state may have changed since the destination was queried.
	if !mo.mayBeStale(h) || !mo.Holds.Unchanged(h) {
		return nil
	}
	table, name, err := mo.Verifier.TableOf(ctx, h)
	if err != nil || table.All(lvm.TargetError) {
		return err
	}
	if name != lvm.MapperName(vg, lv) {
		return fmt.Errorf("its device has the unexpected name %s", name)
	}
	if !table.All(lvm.TargetLinear) {
		return fmt.Errorf("its device is not linear (targets: %s)", strings.Join(table, ", "))
	}
	vols := []model.Volume{{ID: h.Volume, VG: vg, LV: lv, LockLV: h.LockLV}}
	e, err := mo.Executor.Begin(ctx, "cut off", lvm.CutOffCmd(vg, lv), vols, store.HoldChange{}, executor.Journalled)
	if err != nil {
		return err
	}
	table, _, err = mo.Verifier.TableOf(ctx, h)
	done := err == nil && table.All(lvm.TargetError)
	mo.Executor.Finish(ctx, e, done, h.Name+" table: "+strings.Join(table, ", "))
	if !done {
		return errors.Join(e.Err, err, errors.New("see 'virtlvm command list'"))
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
