package vg

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/sharedvg"
	"virtlvm/internal/san/lun"
)

// reducer implements vg.reduce.
type reducer struct{ san }

func (k reducer) declare() command.Kind {
	return declareChange(k.san, k.finish, kind.Type[api.VGDeviceArgs, plan]{Plan: k.Plan, Explain: k.Explain, Judge: judgeBy(k.isRemoved)})
}

func (k reducer) Plan(ctx context.Context, a api.VGDeviceArgs) (command.Plan, error) {
	p, err := k.planFor(ctx, a.VG)
	if err != nil {
		return command.Plan{}, err
	}
	p.LUN, err = k.LUNs.Find(ctx, a.Device)
	if err != nil {
		return command.Plan{}, err
	}
	pv, free, err := k.removable(ctx, p)
	if err != nil {
		return command.Plan{}, err
	}
	p.PV = pv.UUID
	now, err := k.Survey(ctx, p.Goal)
	space, unread := k.Engine.Space(ctx, p.VG)
	if err := cmp.Or(err, unread); err != nil {
		return command.Plan{}, err
	}
	if err := k.SharedVGs().CheckAllFollow(ctx, p.VG, p.VG); err != nil {
		return command.Plan{}, err
	}
	volumes, _ := now.Describe(ctx)
	need := pv.Used + now.Detour(ctx) + space.Reserve()
	if need > free {
		return command.Plan{}, refuse.BadRequest("the other LUNs of %s have %s free, but need %s, "+
			"including temporary copies and the reserve for thin volumes; add a LUN with %s",
			p.VG, api.FormatSize(free), api.FormatSize(need), api.Advise("virtlvm vg extend %s DEVICE", p.VG))
	}
	accepted := p.accepted(targetVolumes, label(p.LUN)+" is removed from "+p.VG)
	accepted.Volumes = volumes
	accepted.Backend = true
	return accepted, nil
}

// removable returns the physical volume of the LUN, and the free space of the others.
func (k reducer) removable(ctx context.Context, p plan) (found lun.PV, free int64, _ error) {
	pvs, err := k.pvsOf(ctx, p.VG)
	for _, pv := range pvs {
		if pv.Device.Path == p.LUN.Path {
			found = pv
		} else if pv.Allocatable() {
			free += pv.Size - pv.Used
		}
	}
	if found.UUID == "" {
		return found, 0, cmp.Or(err, refuse.BadRequest("%s is not a LUN of volume group %s; see %s",
			label(p.LUN), p.VG, api.Advise("virtlvm vg show %s", p.VG)))
	}
	names, err := k.LUNs.Residents(ctx, found)
	instead := api.Textf("move everything to another volume group with %s, then run %s",
		api.Advise("virtlvm vg evacuate %s --to-vg VG", p.VG), api.Advise("virtlvm vg remove %s", p.VG))
	switch {
	case slices.Contains(names, lun.LeaseVolume):
		err = refuse.InUse("%s holds the leases of volume group %s, which cannot move; %s", label(p.LUN), p.VG, instead)
	case len(pvs) == 1:
		err = refuse.InUse("%s is the only LUN of volume group %s; %s", label(p.LUN), p.VG, instead)
	}
	return found, free, err
}

func (k reducer) finish(ctx context.Context, r *run) error {
	p := r.Plan
	pv, isMember, err := k.member(ctx, p)
	if err != nil {
		return err
	}
	if isMember {
		err := k.emptyAndRemove(ctx, r, pv)
		if kind.OutcomeOf(err) == command.NotDone { // thin volumes may need its space
			cluster{}.warn(ctx, k.reopen(ctx, p.PV))
			return unlessStopping(ctx, err)
		}
		if err != nil {
			return err
		}
	}

	hosts, err := k.hostsOf(ctx, p.VG)
	hosts.warn(ctx, err, hosts.erase(ctx, p.PV))
	done := kind.DoneWith(
		api.Textf("removed %s from volume group %s", label(p.LUN), p.VG),
		api.Textf("it can be unmapped on the array%s", unmapAdvice(p.LUN)))
	return unlessStopping(ctx, done)
}

// reopen lets LVM allocate space on a physical volume again.
func (k reducer) reopen(ctx context.Context, uuid string) error {
	pv, err := k.SharedVGs().FindPV(ctx, uuid)
	if err != nil || pv.Allocatable() {
		return err
	}
	return k.SharedVGs().ChangeStorage(ctx, "pvchange", "--allocatable", "y", pv.Name)
}

// emptyAndRemove takes the next step. It returns nil once it has removed the physical volume from the VG.
func (k reducer) emptyAndRemove(ctx context.Context, r *run, pv lun.PV) error {
	vg := r.Plan.VG
	if pv.Device.Path == "" {
		return failed(ctx, "reduce", vg, sharedvg.ErrNoPV)
	}
	if pv.Allocatable() && r.Cancelled == "" {
		if err := k.SharedVGs().ChangeStorage(ctx, "pvchange", "--allocatable", "n", pv.Name); err != nil {
			return failed(ctx, "reduce", vg, err)
		}
	}

	unfinished, err := k.Advance(ctx, r.Command, r.Plan.Goal)
	if err != nil {
		return err
	}
	if unfinished.Message != "" {
		return failed(ctx, "reduce", vg, command.ErrorOf(unfinished))
	}
	if err := k.SharedVGs().ChangeStorage(ctx, "vgreduce", vg, pv.Name); err != nil {
		return failed(ctx, "reduce", vg, err)
	}
	return nil
}

// member reports whether the VG still has the physical volume, visible or not.
func (k reducer) member(ctx context.Context, p plan) (lun.PV, bool, error) {
	pvs, err := k.pvsOf(ctx, p.VG)
	if len(pvs) == 0 {
		err = cmp.Or(err, refuse.Undetermined("this host does not see volume group %s", p.VG))
	}
	pv := answer{PVs: pvs}.pv(p.PV)
	return pv, pv.UUID != "", err
}

func (k reducer) isRemoved(ctx context.Context, p plan) (bool, error) {
	_, isMember, err := k.member(ctx, p)
	return !isMember, err
}
