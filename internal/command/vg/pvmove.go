package vg

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/san/lun"
)

// extentMover implements volume.pvmove. The same pvmove command also resumes an interrupted one.
type extentMover struct{ deps.Deps }

type extentPlan struct {
	api.PVMoveArgs
	Guest string `json:"guest,omitempty"` // UUID of the one that holds the volume
}

func (k extentMover) Place(ctx context.Context, a api.PVMoveArgs) (string, error) {
	return k.HolderOf(ctx, a.Volume), nil
}

func (k extentMover) Plan(ctx context.Context, a api.PVMoveArgs) (command.Plan, error) {
	if _, err := newSAN(k.Deps).planFor(ctx, deps.VGOf(a.Volume)); err != nil {
		return command.Plan{}, err
	}
	v, pv, there, err := k.observe(ctx, a)
	if err != nil || !there {
		return command.Plan{}, cmp.Or(err, deps.BadRequest("%s has no extents on %s", a.Volume, pv.Name))
	}
	p, targets := extentPlan{PVMoveArgs: a}, []command.Target{deps.VolumeTarget(v, false)}
	for _, h := range k.Engine.HoldsOf(v.ID) {
		if model.IsGuest(h.Owner) {
			p.Guest, targets = h.Owner, append(targets, deps.GuestTarget(h.Owner, h.Guest))
		}
	}
	return command.Plan{Targets: targets, Record: p, Backend: true, Once: true}, k.obstacle(ctx, v)
}

func (k extentMover) obstacle(ctx context.Context, v model.Volume) error {
	if _, isRecord := v.HasTagOf(model.TagRecord); isRecord || v.Moving {
		return nil
	}
	return deps.PVMoveObstacle(k.Engine.Describe(ctx, v, ""))
}

// observe reports whether the volume still depends on the physical volume.
func (k extentMover) observe(ctx context.Context, a api.PVMoveArgs) (v model.Volume, pv lun.PV, there bool, err error) {
	if v, err = k.Engine.Lookup(ctx, a.Volume); err == nil {
		pv, err = k.FindPV(ctx, a.PV)
	}
	if errors.Is(err, deps.ErrNoPV) && k.wasRemoved(ctx, a.PV) {
		return v, lun.PV{Name: a.PV}, false, nil
	}
	if err != nil || pv.VG != v.VG {
		return v, pv, false, err
	}
	names, err := k.LUNs.Residents(ctx, pv)
	return v, pv, v.Moving || slices.Contains(names, v.LV), err
}

// wasRemoved reports whether no VG has a physical volume, as after another vg reduce. LVM still lists one that is merely missing.
func (k extentMover) wasRemoved(ctx context.Context, uuid string) bool {
	all, err := k.LUNs.PVs(ctx)
	return err == nil && !slices.ContainsFunc(all, func(pv lun.PV) bool { return pv.UUID == uuid })
}

func (k extentMover) Start(ctx context.Context, c command.Command, p extentPlan) error {
	v, err := k.Engine.Acquire(ctx, activation.Work{Key: c.Key, Guest: p.Guest}, p.Volume, model.RoleMirror)
	if err != nil {
		return err
	}
	pv, err := k.FindPV(ctx, p.PV)
	if err == nil {
		err = k.obstacle(ctx, v)
	}
	if err != nil {
		return err
	}
	return deps.StartJob(ctx, k.Jobs, c.Key, "move "+p.Volume+" off "+pv.Name, job.Steps("moving extents", []string{"pvmove", "--interval", "1", "--name", p.Volume, pv.Name}))
}

func (k extentMover) Status(ctx context.Context, c command.Command, _ extentPlan) (command.Status, error) {
	s, _ := deps.JobStatus(ctx, k.Jobs, c.Key)
	return s, nil
}

func (k extentMover) Finish(ctx context.Context, c command.Command, p extentPlan, s command.Status) (command.Verdict, error) {
	r, err := deps.JobResult(ctx, k.Jobs, c.Key)
	if err != nil {
		return command.Verdict{}, err
	}
	v, pv, there, err := k.observe(ctx, p.PVMoveArgs)
	if deps.IsNotFound(err) {
		return k.Conclude(ctx, c.Key, deps.NotDone("%s was removed", p.Volume))
	}
	if err == nil && v.Moving { // lvmpolld would continue without the job
		if _, err := k.Engine.Acquire(ctx, activation.Work{Key: c.Key, Guest: p.Guest}, p.Volume, model.RoleMirror); err != nil {
			return k.leaveMoving(ctx, c, p, pv, err)
		}
		err = k.ChangeStorage(ctx, "pvmove", "--abort", "--name", p.Volume, pv.Name)
	}
	if err != nil {
		return command.Verdict{}, err
	}
	if uuid, isRecord := v.HasTagOf(model.TagRecord); isRecord {
		k.Registry.AnnounceRecord(ctx, uuid, v.VG)
	}
	if there {
		return k.Conclude(ctx, c.Key, deps.NotDone("cannot move %s off %s: %s", p.Volume, pv.Name, deps.FailureReason(k.Jobs, c, r, s.Began)))
	}
	return k.Conclude(ctx, c.Key, deps.Done("moved %s off %s", p.Volume, pv.Name))
}

// leaveMoving concludes a command whose move cannot be aborted without the volume's lock. A cause that may pass repeats Finish.
func (k extentMover) leaveMoving(ctx context.Context, c command.Command, p extentPlan, pv lun.PV, cause error) (command.Verdict, error) {
	if deps.Retryable(ctx, cause) {
		return command.Verdict{}, cause
	}
	return k.Conclude(ctx, c.Key, deps.NotDone("the move of %s off %s is unfinished, and LVM may continue it, because it cannot be "+
		"aborted: %v; repeat the command to complete it", p.Volume, pv.Name, cause))
}

func (k extentMover) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var a api.PVMoveArgs
	if err := deps.DecodeArgs(c.Args, &a); err != nil {
		return command.Verdict{}, err
	}
	_, pv, there, err := k.observe(ctx, a)
	if there || deps.IsNotFound(err) {
		return deps.NotDone("%s became unavailable before %s had moved; repeat the command", c.Executor, a.Volume), nil
	}
	return deps.Done("moved %s off %s", a.Volume, pv.Name), err
}

func (k extentMover) Result(ctx context.Context, _ command.Command, p extentPlan) any {
	return newSAN(k.Deps).result(ctx, deps.VGOf(p.Volume))
}
