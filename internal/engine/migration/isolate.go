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

// isolate cuts a left-over guest off from the volumes that it could write: the devices
// get an error table, so that a `virsh resume` here writes nothing while the guest runs on
// the other host. The kernel keeps the table, whatever becomes of this daemon; it goes
// with the device when the left-over has gone and the volume is deactivated.
//
// Only volumes that a hold of ours has lent are touched, and only those that are linear:
// others have devices below them that LVM looks at.
func (mo *Monitor) isolate(ctx context.Context, uuid string, grant model.Grant) error {
	var failed error
	for _, h := range mo.Holds.HoldsBy(uuid) {
		if h.Phase != model.PhaseLent || h.Grant != grant || !mo.Settings().Scope(h.VG()) {
			continue
		}
		if err := mo.isolateOne(ctx, h); err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s is not cut off: %w", h.Name, err))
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
	// What was true when the other host was asked may not be any more.
	if !mo.mayBeStale(h) || !mo.Holds.Unchanged(h) {
		return nil
	}
	table, name, err := mo.Verifier.TableOf(ctx, h)
	if err != nil || table.All(lvm.TargetError) {
		return err
	}
	if name != lvm.MapperName(vg, lv) {
		return fmt.Errorf("its device is called %s", name)
	}
	if !table.All(lvm.TargetLinear) {
		return fmt.Errorf("its device is not linear but %s", strings.Join(table, ", "))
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
		return errors.Join(e.Err, err, errors.New("see 'virtlvm commands'"))
	}
	return nil
}

// isolated: every volume that the guest could write here has been cut off.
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
