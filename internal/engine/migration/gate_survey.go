package migration

import (
	"context"
	"errors"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/journal"
	"virtlvm/internal/libvirt/gate"
)

// Survey follows each listing of the VGs. It tells the gate which are unmanaged, and removes the marks that this host no
// longer needs. The next survey repeats what has failed.
func (mo *Monitor) Survey(ctx context.Context) {
	scope := mo.Cluster.Scope
	unmanaged := map[string]string{}
	var failed error
	for _, vg := range scope.VGs() {
		if !scope.IsManaged(vg.Name) {
			unmanaged[vg.Name] = vg.UUID
			continue
		}
		for _, mark := range gate.MarksFor(vg, mo.Host) {
			failed = errors.Join(failed, mo.removeUnneeded(ctx, mark))
		}
	}
	if err := errors.Join(failed, mo.Gate.SetUnmanaged(unmanaged)); err != nil {
		mo.Log.Warn("cannot update the state of the gate; will retry", "err", err)
	}
}

// removeUnneeded waits until no migration from this host is undecided. A promise can arrive later than its mark.
func (mo *Monitor) removeUnneeded(ctx context.Context, mark gate.Mark) error {
	guests, err := mo.Gate.Guests()
	if err != nil {
		return err
	}
	for uuid := range guests {
		state, err := mo.Gate.Read(uuid)
		if err != nil {
			return err
		}
		if state.Departure != nil && state.Departure.Outcome == gate.Undecided {
			return nil
		}
	}
	return mo.RemoveMark(ctx, mark)
}

// RemoveMark removes a mark from its VG.
func (mo *Monitor) RemoveMark(ctx context.Context, mark gate.Mark) error {
	if err := mo.Contention.CheckFree(ctx, mark.VG); err != nil { // starts would queue behind LVM's wait
		return err
	}
	unlock, err := mo.Queues.Lock(ctx, mark.VG)
	if err != nil {
		return err
	}
	defer unlock()
	ctx = executor.WithCause(context.WithoutCancel(ctx), &executor.Cause{Text: "end of a migration"})
	e, err := mo.Executor.Begin(ctx, "untag", mark.RemoveCmd(), []model.Volume{{VG: mark.VG}}, journal.HoldChange{}, executor.BestEffort)
	if err != nil {
		return err
	}
	mo.Executor.Finish(ctx, e, e.Err == nil, "")
	return e.Err
}
