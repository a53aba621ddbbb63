// Package vg implements the commands that create, extend, grow, reduce, evacuate and remove volume groups. Each does its
// work in Finish, which observes first and can be repeated.
package vg

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/vacate"
	"virtlvm/internal/san/lun"
	"virtlvm/internal/san/lvm"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	s, root := newSAN(d), deps.Root("change a volume group")
	atomic := deps.NoRecovery("LVM commits each change of a volume group atomically, and no data moves")
	return []deps.Type{
		{
			Name: api.KindVGCreate, Access: root, Kind: deps.Typed(newCreator(s)),
			Recovery: atomic,
		},
		{
			Name: api.KindVGExtend, Access: root, Kind: deps.Typed(newExtender(s)),
			Recovery: atomic,
		},
		{
			Name: api.KindVGGrow, Access: root, Kind: deps.Typed(grower{change[api.VGArgs]{s}}),
			Recovery: atomic,
		},
		{
			Name: api.KindVGReduce, Access: root, Kind: deps.Typed(reducer{change[api.VGDeviceArgs]{s}}),
			Recovery: deps.RecoveredAs(api.KindVolumeRelocate, api.KindVolumePVMove),
		},
		{
			Name: api.KindVGEvacuate, Access: root, Kind: deps.Typed(evacuator{change[api.VGEvacuateArgs]{s}}),
			Recovery: deps.RecoveredAs(api.KindVolumeRelocate),
		},
		{
			Name: api.KindVGRemove, Access: root, Kind: deps.Typed(remover{change[api.VGArgs]{s}}),
			Recovery: atomic,
		},
		{
			Name: api.KindVolumePVMove, Access: root, Kind: deps.Typed(extentMover{d}),
			Recovery: deps.NoRecovery("LVM records the progress of pvmove in the volume group, and keeps the data in between"),
		},
	}
}

// san is the shared storage, seen from this host.
type san struct{ vacate.Sequence }

func newSAN(d deps.Deps) san { return san{vacate.New(d)} }

// plan is the stored plan of all commands for a VG.
type plan struct {
	vacate.Goal
	Size int64      `json:"size,omitempty"` // of the VG, before
	LUN  lun.Device `json:"lun,omitzero"`
	// For a removal: the physical volumes, the hosts that leave, and the VG that gets the global lock.
	PVs     []string     `json:"pvs,omitempty"`
	Devices []lun.Device `json:"devices,omitempty"`
	Hosts   []string     `json:"hosts,omitempty"`
	Heir    string       `json:"heir,omitempty"`
}

func (p plan) encode(target string, notes ...string) (command.Plan, error) {
	return command.Plan{Targets: []command.Target{deps.GuestTarget(target+" "+p.VG, p.VG)}, Record: p, Notes: notes, Once: true}, nil
}

// Targets in a VG. They differ so that space can be added while volumes move.
const (
	targetSpace   = "space of"
	targetVolumes = "volumes of"
)

// change implements the common part of deps.Command.
type change[A any] struct{ san }

func (change[A]) Place(context.Context, A) (string, error) { return "", nil }

func (change[A]) Start(context.Context, command.Command, plan) error { return nil }

func (k change[A]) Status(ctx context.Context, c command.Command, _ plan) (command.Status, error) {
	return k.Sequence.Status(ctx, c)
}

func (k change[A]) Result(ctx context.Context, _ command.Command, p plan) any {
	return k.result(ctx, p.VG)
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
		return deps.BadRequest("%v", err)
	}
	return nil
}

// planFor starts the plan for an existing VG.
func (s san) planFor(ctx context.Context, vg string) (plan, error) {
	if err := checkName(vg); err != nil {
		return plan{}, err
	}
	_, unmanaged := s.Engine.ManagedVGs(ctx, vg)
	g, err := s.group(ctx, vg)
	if err = cmp.Or(unmanaged, err); err == nil && g.LockType == "none" {
		err = deps.Unsupported("volume group %s does not use lvmlockd, so nothing protects its metadata from other hosts; change it with LVM while they are idle", vg)
	}
	return plan{Goal: vacate.Goal{VG: vg}, Size: g.Size}, err
}

// pvsOf returns the physical volumes of a VG.
func (s san) pvsOf(ctx context.Context, vg string) ([]lun.PV, error) {
	all, err := s.LUNs.PVs(ctx)
	return slices.DeleteFunc(all, func(pv lun.PV) bool { return pv.VG != vg }), err
}

// failed ends a command, unless the error leaves its outcome open.
func failed(ctx context.Context, action, vg string, err error) (command.Verdict, error) {
	if deps.OutcomeUnknown(ctx, err) {
		return command.Verdict{}, err
	}
	return deps.NotDone("cannot %s volume group %s: %v", action, vg, err), nil
}

func cancelled(c command.Command) error {
	if c.Cancelled != "" {
		return deps.InUse("it was cancelled")
	}
	return nil
}

// investigate is deps.Command.Investigate for a command that has succeeded if the storage is in a certain state.
func investigate(c command.Command, reached func(plan) (bool, error)) (command.Verdict, error) {
	var p plan
	if len(c.Plan) == 0 {
		return deps.NeverAcknowledged(c, "'virtlvm vg list'"), nil
	}
	if err := deps.DecodePlan(c, &p); err != nil {
		return command.Verdict{}, err
	}
	if done, err := reached(p); done || err != nil {
		return deps.Done("volume group %s was changed as requested; see 'virtlvm vg list'", p.VG), err
	}
	return deps.NotDone("%s became unavailable before it had finished with volume group %s; repeat the command", c.Executor, p.VG), nil
}
