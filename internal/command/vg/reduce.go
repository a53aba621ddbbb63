package vg

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/san/lun"
)

// reducer implements vg.reduce.
type reducer struct{ change[api.VGDeviceArgs] }

func (k reducer) Plan(ctx context.Context, a api.VGDeviceArgs) (command.Plan, error) {
	p, err := k.planFor(ctx, a.VG)
	if err == nil {
		p.LUN, err = k.LUNs.Find(ctx, a.Device)
	}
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
	if err := k.CheckAllFollow(ctx, p.VG, p.VG); err != nil {
		return command.Plan{}, err
	}
	volumes, _ := now.Describe(ctx)
	if need := pv.Used + now.Detour(ctx) + space.Reserve(); need > free {
		return command.Plan{}, deps.BadRequest("the other LUNs of %s have %s free, but need %s, "+
			"including temporary copies and the reserve for thin volumes; add a LUN with %s",
			p.VG, api.FormatSize(free), api.FormatSize(need), api.Advise("virtlvm vg extend %s DEVICE", p.VG))
	}
	out, err := p.encode(targetVolumes, label(p.LUN)+" is removed from "+p.VG)
	out.Volumes, out.Backend = volumes, true
	return out, err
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
		return found, 0, cmp.Or(err, deps.BadRequest("%s is not a LUN of volume group %s; see %s",
			label(p.LUN), p.VG, api.Advise("virtlvm vg show %s", p.VG)))
	}
	names, err := k.LUNs.Residents(ctx, found)
	instead := fmt.Sprintf("move everything to another volume group with %s, then run %s",
		api.Advise("virtlvm vg evacuate %s --to-vg VG", p.VG), api.Advise("virtlvm vg remove %s", p.VG))
	switch {
	case slices.Contains(names, lun.LeaseVolume):
		err = deps.InUse("%s holds the leases of volume group %s, which cannot move; %s", label(p.LUN), p.VG, instead)
	case len(pvs) == 1:
		err = deps.InUse("%s is the only LUN of volume group %s; %s", label(p.LUN), p.VG, instead)
	}
	return found, free, err
}

func (k reducer) Finish(ctx context.Context, c command.Command, p plan, _ command.Status) (command.Verdict, error) {
	pv, member, err := k.member(ctx, p)
	if err != nil {
		return command.Verdict{}, err
	}
	var v command.Verdict
	if member {
		if v, err = k.empty(ctx, c, p, pv); err != nil || v.Outcome == command.NotYet {
			return v, err
		}
	}
	if v.Outcome == command.NotDone { // thin volumes may need its space
		if pv, err = k.FindPV(ctx, p.PV); err == nil && !pv.Allocatable() {
			err = k.ChangeStorage(ctx, "pvchange", "--allocatable", "y", pv.Name)
		}
		cluster{}.warn(ctx, err)
		return v, ctx.Err()
	}
	hosts, err := k.hostsOf(ctx, p.VG)
	hosts.warn(ctx, err, hosts.erase(ctx, p.PV))
	return deps.Done("removed %s from volume group %s; it can be unmapped on the array%s%s", label(p.LUN), p.VG, unmapAdvice(p.LUN), v.Reason), ctx.Err()
}

// empty takes the next step, or removes the physical volume from the VG.
func (k reducer) empty(ctx context.Context, c command.Command, p plan, pv lun.PV) (v command.Verdict, err error) {
	if pv.Device.Path == "" {
		return failed(ctx, "reduce", p.VG, deps.ErrNoPV)
	}
	if pv.Allocatable() && c.Cancelled == "" {
		if err := k.ChangeStorage(ctx, "pvchange", "--allocatable", "n", pv.Name); err != nil {
			return failed(ctx, "reduce", p.VG, err)
		}
	}
	if v, err = k.Advance(ctx, c, p.Goal); err != nil || v.Outcome == command.NotYet {
		return v, err
	}
	if err = errors.New(v.Reason); v.Outcome == command.Done {
		err = k.ChangeStorage(ctx, "vgreduce", p.VG, pv.Name)
	}
	if err != nil {
		return failed(ctx, "reduce", p.VG, err)
	}
	return v, nil
}

// member reports whether the VG still has the physical volume, visible or not.
func (k reducer) member(ctx context.Context, p plan) (lun.PV, bool, error) {
	pvs, err := k.pvsOf(ctx, p.VG)
	if len(pvs) == 0 {
		err = cmp.Or(err, deps.Undetermined("this host does not see volume group %s", p.VG))
	}
	pv := answer{PVs: pvs}.pv(p.PV)
	return pv, pv.UUID != "", err
}

func (k reducer) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	return investigate(c, func(p plan) (bool, error) {
		_, member, err := k.member(ctx, p)
		return !member, err
	})
}
