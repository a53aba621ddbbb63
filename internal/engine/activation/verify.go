package activation

import (
	"context"
	"errors"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/batch"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/journal"
	"virtlvm/internal/san/lvm"
)

// Verifier checks the state of volumes before and after LVM commands, and explains failures.
type Verifier struct {
	*env.Env
	Holds    *hold.Table
	Executor *executor.Executor
	Locks    *locking.Locks
	Observer *inventory.Observer
	LVM      env.LVM

	openReaders batch.Queue[*map[string]int]
}

// verify checks the volumes after a command and journals its result. The exit code is not reliable in either direction.
func (vf *Verifier) verify(ctx context.Context, e *executor.Effect, want model.LockMode, vols []model.Volume) error {
	after, wrong, err := vf.compare(ctx, e, want, vols)
	if err != nil {
		return err
	}
	if len(wrong) > 0 {
		return vf.explain(ctx, e, wrong, *after)
	}
	return vf.refuseReadOnly(ctx, vols, *after)
}

// compare journals a command's result and returns the volumes that are not in the wanted mode. An error means that the
// outcome is unknown.
func (vf *Verifier) compare(ctx context.Context, e *executor.Effect, want model.LockMode, vols []model.Volume) (after *inventory.Observation, wrong []model.Volume, err error) {
	if e.TimedOut() {
		vf.Executor.Finish(ctx, e, false, "unknown until the command exits")
		return nil, nil, api.Errorf(api.KindUnknown, "%v; virtlvm checks the result when the command exits", e.Err)
	}
	now, err := vf.Observer.Observe(ctx)
	if err != nil {
		vf.Executor.Finish(ctx, e, false, "cannot verify the result: "+err.Error())
		return nil, nil, err
	}
	for _, v := range vols {
		if !now.OfVolume(v).Is(want) {
			wrong = append(wrong, v)
		}
	}
	vf.Executor.Finish(ctx, e, len(wrong) == 0, now.Describe(vols))
	return &now, wrong, nil
}

// refresh reloads the devices of active volumes that another host may have changed. The caller holds the VG lock and
// the volume locks.
func (vf *Verifier) refresh(ctx context.Context, mode model.LockMode, vols []model.Volume, need executor.Journalling) error {
	e, err := vf.Executor.Begin(ctx, "refresh", lvm.RefreshCmd(model.Names(vols)...), vols, journal.HoldChange{}, need)
	if err != nil {
		return err
	}
	if err := vf.verify(ctx, e, mode, vols); err != nil {
		return err
	}
	if e.Err != nil {
		return api.Errorf(executor.KindOf(e.Err), "cannot refresh active volume %s: %v", vols[0].Name(), e.Err)
	}
	return nil
}

// explain returns a one-line explanation of a failed command.
func (vf *Verifier) explain(ctx context.Context, e *executor.Effect, wrong []model.Volume, after inventory.Observation) error {
	if le, ok := errors.AsType[*lvm.Error](e.Err); ok {
		for _, v := range wrong {
			if f, ok := le.Of(v.Name()); ok {
				return vf.explainFailure(ctx, v, f, le)
			}
		}
		return api.NewError(le.Kind(), fmt.Sprintf("%s: %v", wrong[0].Name(), le))
	}
	if e.Err != nil {
		return api.Errorf(executor.KindOf(e.Err), "%s: %v", wrong[0].Name(), e.Err)
	}
	return vf.explainSkipped(ctx, e, wrong[0], after.OfVolume(wrong[0]))
}

// explainFailure adds the details, such as the holder, that LVM's message lacks.
func (vf *Verifier) explainFailure(ctx context.Context, v model.Volume, f lvm.Failure, le *lvm.Error) error {
	switch f.Kind {
	case lvm.HeldElsewhere:
		return vf.Locks.ExplainHeld(ctx, v)
	case lvm.InUse:
		return api.Errorf(api.KindInUse, "cannot deactivate %s: it is open on this host: %s", v.Name(), vf.usedBy(v))
	case lvm.SharedNotPossible:
		return cannotShare(v.Name(), f.Type)
	case lvm.LockdDown:
		return api.Errorf(api.KindLocking, "%s: lvmlockd is not running on this host; run %s and %s",
			v.Name(), api.Advise("systemctl start lvmlockd"), api.Advise("virtlvm check --fix"))
	default:
	}
	return api.Errorf(le.Kind(), "%v", le)
}

func cannotShare(name, segType string) error {
	return api.Errorf(api.KindUnsupported, "cannot activate %s in shared mode: LVM does not support shared activation of type %s", name, segType)
}

// explainSkipped explains an lvchange that reported success and left a volume in the wrong state.
func (vf *Verifier) explainSkipped(ctx context.Context, e *executor.Effect, v model.Volume, state model.Actual) error {
	activating := e.Kind != "deactivate"
	if why := vf.LVM.WhySkipped(ctx, activating && !state.Active); why != "" {
		return api.Errorf(api.KindLocking, "cannot %s %s on %s: %s", e.Kind, v.Name(), vf.Host, why)
	}
	return api.Errorf(api.KindLocking, "cannot %s %s: lvchange reported success, but its state is: %s; see %s",
		e.Kind, v.Name(), state, api.Advise("virtlvm command show %d", e.ID))
}

// confirmLeases verifies that the backend confirms the locks that lvmlockd lists for this host.
func (vf *Verifier) confirmLeases(ctx context.Context, all []Acquired) error {
	if len(all) == 0 {
		return nil
	}
	vols := make([]model.Volume, 0, len(all))
	for _, t := range all {
		vols = append(vols, t.volume)
	}
	holders, err := vf.Locks.HoldersAll(ctx, all[0].vg, vols)
	if err != nil {
		return api.Errorf(api.KindLocking, "lvmlockd lists the locks, but the lock manager cannot confirm them: %v", err)
	}
	for _, t := range all {
		confirmed := false
		for _, h := range holders[t.volume.LockLV] {
			confirmed = confirmed || h.Self && h.Mode.Covers(t.hold.Wanted())
		}
		if !confirmed {
			return api.Errorf(api.KindLocking, "lvmlockd reports a lock on %s that the on-disk lease does not confirm; see 'sanlock client status' and 'lvmlockctl --info'", t.volume.Name())
		}
	}
	return nil
}
