// Package vg implements the commands that create, extend, grow, reduce, evacuate and remove volume groups. Each does its
// work in Finish, which observes first and can be repeated.
package vg

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/evacuate"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/sequence"
	"virtlvm/internal/san/lun"
	"virtlvm/internal/san/lvm"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	s := newSAN(d)
	root := deps.Root("change a volume group")
	atomic := deps.NoRecovery("LVM commits each change of a volume group atomically, and no data moves")
	return []deps.Type{
		{Name: api.KindVGCreate, Access: root, Kind: adder{san: s, create: true}.declare(), Recovery: atomic},
		{Name: api.KindVGExtend, Access: root, Kind: adder{san: s}.declare(), Recovery: atomic},
		{Name: api.KindVGGrow, Access: root, Kind: grower{s}.declare(), Recovery: atomic},
		{
			Name: api.KindVGReduce, Access: root, Kind: reducer{s}.declare(),
			Recovery:  deps.RecoveredAs(api.KindVolumeRelocate, api.KindVolumePVMove),
			Redefines: true,
		},
		{
			Name: api.KindVGEvacuate, Access: root, Kind: evacuator{s}.declare(),
			Recovery:  deps.RecoveredAs(api.KindVolumeRelocate),
			Redefines: true,
		},
		{Name: api.KindVGRemove, Access: root, Kind: remover{s}.declare(), Recovery: atomic},
		{
			Name: api.KindVolumePVMove, Access: root, Kind: extentMover{d}.declare(),
			Recovery: deps.NoRecovery("LVM records the progress of pvmove in the volume group, and keeps the data in between"),
		},
	}
}

// san is the shared storage, seen from this host.
type san struct{ evacuate.Sequence }

func newSAN(d deps.Deps) san { return san{evacuate.New(d)} }

// plan is the stored plan of all commands for a VG.
type plan struct {
	evacuate.Goal
	Size int64      `json:"size,omitempty"` // of the VG, before
	LUN  lun.Device `json:"lun,omitzero"`
	// For a removal: the physical volumes, the hosts that leave, and the VG that gets the global lock.
	PVs     []string     `json:"pvs,omitempty"`
	Devices []lun.Device `json:"devices,omitempty"`
	Hosts   []string     `json:"hosts,omitempty"`
	Heir    string       `json:"heir,omitempty"`
}

type run = kind.Run[plan]

// accepted returns the plan of a command that reserves one of the targets of its VG.
func (p plan) accepted(target string, notes ...string) command.Plan {
	return command.Plan{Targets: []command.Target{command.GuestTarget(target+" "+p.VG, p.VG)}, Record: p, Notes: notes, Once: true}
}

// Targets in a VG. They differ so that space can be added while volumes move.
const (
	targetSpace   = "space of"
	targetVolumes = "volumes of"
)

// declareChange adds what the commands for a VG have in common to the declaration of one.
func declareChange[A any](s san, finish func(context.Context, *run) error, declared kind.Type[A, plan]) command.Kind {
	declared.Work = kind.Always(sequence.Work(s.Runner, finish))
	declared.Evidence = func(A) string { return api.Advise("virtlvm vg list").String() }
	declared.Result = func(ctx context.Context, r *run) any { return s.result(ctx, r.Plan.VG) }
	return kind.New(s.Engine, declared)
}

func (s san) result(ctx context.Context, vg string) api.VGResult {
	g, err := s.group(ctx, vg)
	tolerate.Warn(ctx, "describe the volume group in the result", err)
	return api.VGResult{VG: vg, Size: g.Size, Free: g.Free}
}

// group returns the zero VG if there is none of that name.
func (s san) group(ctx context.Context, name string) (lvm.VG, error) {
	all, err := s.Engine.Groups(ctx)
	if i := slices.IndexFunc(all, func(g lvm.VG) bool { return g.Name == name }); i >= 0 {
		return all[i], err
	}
	return lvm.VG{}, err
}

func checkName(vg string) error {
	if err := lvm.CheckVG(vg); err != nil {
		return refuse.BadRequest("%v", err)
	}
	return nil
}

// planFor starts the plan for an existing VG.
func (s san) planFor(ctx context.Context, vg string) (plan, error) {
	if err := checkName(vg); err != nil {
		return plan{}, err
	}
	if _, err := s.Engine.ManagedVGs(ctx, vg); err != nil {
		return plan{}, err
	}
	g, err := s.group(ctx, vg)
	if err != nil {
		return plan{}, err
	}
	if g.LockType == "none" {
		return plan{}, refuse.Unsupported("volume group %s does not use lvmlockd, so nothing protects its metadata from other hosts; "+
			"change it with LVM while they are idle", vg)
	}
	return plan{Goal: evacuate.Goal{VG: vg}, Size: g.Size}, nil
}

// pvsOf returns the physical volumes of a VG.
func (s san) pvsOf(ctx context.Context, vg string) ([]lun.PV, error) {
	all, err := s.LUNs.PVs(ctx)
	return slices.DeleteFunc(all, func(pv lun.PV) bool { return pv.VG != vg }), err
}

// failed ends a command, unless the error leaves its outcome open. Unlike the retry rule, it waits for that outcome even after a
// cancellation, because LVM may still change the VG. It does not wait for an unreachable host, without which nothing has changed.
func failed(ctx context.Context, action, vg string, err error) error {
	if kind.IsOutcomeOpen(ctx, err) {
		return err
	}
	return kind.Failed("cannot %s volume group %s: %v", action, vg, err)
}

// unlessStopping ends a command whose last steps only warn of their failures. If this daemon is stopping, the next one repeats them.
func unlessStopping(ctx context.Context, outcome error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return outcome
}

func cancelled(c command.Command) error {
	if c.Cancelled != "" {
		return refuse.InUse("it was cancelled")
	}
	return nil
}

// judgeBy returns the Judge of a command that has succeeded if the storage is in a certain state.
func judgeBy(isReached func(context.Context, plan) (bool, error)) func(context.Context, *run) error {
	return func(ctx context.Context, r *run) error {
		isDone, err := isReached(ctx, r.Plan)
		if err != nil {
			return err
		}
		if isDone {
			return kind.Done("volume group %s was changed as requested; see %s", r.Plan.VG, api.Advise("virtlvm vg list"))
		}
		return kind.Failed("%s became unavailable before it had finished with volume group %s; repeat the command", r.Executor, r.Plan.VG)
	}
}
