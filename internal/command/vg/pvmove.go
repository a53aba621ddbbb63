package vg

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/sharedvg"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/san/lun"
)

// extentMover implements volume.pvmove. The same pvmove command also resumes an interrupted one.
type extentMover struct{ deps.Deps }

type extentPlan struct {
	api.PVMoveArgs
	Guest string `json:"guest,omitempty"` // UUID of the one that holds the volume
}

type extentRun = kind.Run[extentPlan]

func (k extentMover) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.PVMoveArgs, extentPlan]{
		Place: func(ctx context.Context, args api.PVMoveArgs) (string, error) {
			return k.Locking().HolderOf(ctx, args.Volume), nil
		},
		Plan:      k.Plan,
		Explain:   k.Explain,
		Work:      kind.Always(kind.Job(k.Jobs, k.start, k.finish)),
		Judge:     k.judge,
		Unplanned: func(args api.PVMoveArgs) extentPlan { return extentPlan{PVMoveArgs: args} },
		Result: func(ctx context.Context, r *extentRun) any {
			return newSAN(k.Deps).result(ctx, managedlv.VGOf(r.Plan.Volume))
		},
	})
}

func (k extentMover) Plan(ctx context.Context, a api.PVMoveArgs) (command.Plan, error) {
	if _, err := newSAN(k.Deps).planFor(ctx, managedlv.VGOf(a.Volume)); err != nil {
		return command.Plan{}, err
	}
	v, pv, there, err := k.observe(ctx, a)
	if err != nil {
		return command.Plan{}, err
	}
	if !there {
		return command.Plan{}, refuse.BadRequest("%s has no extents on %s", a.Volume, pv.Name)
	}

	p := extentPlan{PVMoveArgs: a}
	targets := []command.Target{command.VolumeTarget(v, false)}
	for _, h := range k.Engine.HoldsOf(v.ID) {
		if model.IsGuest(h.Owner) {
			p.Guest = h.Owner
			targets = append(targets, command.GuestTarget(h.Owner, h.Guest))
		}
	}
	return command.Plan{Targets: targets, Record: p, Backend: true, Once: true}, k.obstacle(ctx, v)
}

func (k extentMover) obstacle(ctx context.Context, v model.Volume) error {
	if _, isRecord := v.HasTagOf(model.TagRecord); isRecord || v.Moving {
		return nil
	}
	return sharedvg.PVMoveObstacle(k.Engine.Describe(ctx, v, ""))
}

// observe reports whether the volume still depends on the physical volume.
func (k extentMover) observe(ctx context.Context, a api.PVMoveArgs) (v model.Volume, pv lun.PV, there bool, err error) {
	v, err = k.Engine.Lookup(ctx, a.Volume)
	if err != nil {
		return v, pv, false, err
	}
	pv, err = k.SharedVGs().FindPV(ctx, a.PV)
	if errors.Is(err, sharedvg.ErrNoPV) && k.wasRemoved(ctx, a.PV) {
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

// acquire locks the volume, beside the guest that holds it.
func (k extentMover) acquire(ctx context.Context, r *extentRun) (model.Volume, error) {
	return k.Engine.Acquire(ctx, activation.Owner{Key: r.Key, Guest: r.Plan.Guest}, r.Plan.Volume, model.RoleMirror)
}

func (k extentMover) start(ctx context.Context, r *extentRun) error {
	v, err := k.acquire(ctx, r)
	if err != nil {
		return err
	}
	pv, err := k.SharedVGs().FindPV(ctx, r.Plan.PV)
	if err != nil {
		return err
	}
	if err := k.obstacle(ctx, v); err != nil {
		return err
	}
	pvmove := []string{"pvmove", "--interval", "1", "--name", r.Plan.Volume, pv.Name}
	return jobrun.Start(ctx, k.Jobs, r.Key, "move "+r.Plan.Volume+" off "+pv.Name, job.Steps("moving extents", pvmove))
}

func (k extentMover) finish(ctx context.Context, r *extentRun) error {
	name := r.Plan.Volume
	report, err := jobrun.Result(ctx, k.Jobs, r.Key)
	if err != nil {
		return err
	}
	v, pv, there, err := k.observe(ctx, r.Plan.PVMoveArgs)
	if inventory.IsGone(err) {
		return kind.Failed("%s was removed", name)
	}
	if err != nil {
		return err
	}
	if v.Moving { // lvmpolld would continue without the job
		if err := k.abort(ctx, r, pv); err != nil {
			return err
		}
	}

	if uuid, isRecord := v.HasTagOf(model.TagRecord); isRecord {
		k.Registry.AnnounceRecord(ctx, uuid, v.VG)
	}
	if there {
		return kind.Failed("cannot move %s off %s: %s", name, pv.Name, jobrun.FailureReason(k.Jobs, r.Command, report, r.Status.StartErr))
	}
	return kind.Done("moved %s off %s", name, pv.Name)
}

// abort ends LVM's move. That needs the volume's lock, without which the command fails.
func (k extentMover) abort(ctx context.Context, r *extentRun, pv lun.PV) error {
	r.Committed() // the abort is what a cancellation asks for
	_, err := k.acquire(ctx, r)
	if r.Retries(ctx, err) {
		return err
	}
	if err != nil {
		return kind.Failed("the move of %s off %s is unfinished, and LVM may continue it, because it cannot be aborted: %v; "+
			"repeat the command to complete it", r.Plan.Volume, pv.Name, err)
	}
	return k.SharedVGs().ChangeStorage(ctx, "pvmove", "--abort", "--name", r.Plan.Volume, pv.Name)
}

func (k extentMover) judge(ctx context.Context, r *extentRun) error {
	_, pv, there, err := k.observe(ctx, r.Plan.PVMoveArgs)
	if there || inventory.IsGone(err) {
		return kind.Failed("%s became unavailable before %s had moved; repeat the command", r.Executor, r.Plan.Volume)
	}
	if err != nil {
		return err
	}
	return kind.Done("moved %s off %s", r.Plan.Volume, pv.Name)
}
