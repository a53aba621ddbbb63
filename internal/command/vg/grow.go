package vg

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/san/lun"
)

// grower implements vg.grow.
type grower struct{ san }

func (k grower) declare() command.Kind {
	return declareChange(k.san, k.finish, kind.Type[api.VGArgs, plan]{Plan: k.Plan, Explain: k.Explain, Judge: judgeBy(k.hasGrown)})
}

func (k grower) Plan(ctx context.Context, a api.VGArgs) (command.Plan, error) {
	p, err := k.planFor(ctx, a.VG)
	if err != nil {
		return command.Plan{}, err
	}
	hosts, err := k.hostsOf(ctx, p.VG)
	if err != nil {
		return command.Plan{}, err
	}
	if err := hosts.tell(ctx, request{}); err != nil {
		return command.Plan{}, err
	}
	hosts.warn(ctx)
	note := fmt.Sprintf("the LUNs of %s are rescanned on %s, and it grows if all see the same sizes", p.VG, hosts)
	return p.accepted(targetSpace, note), nil
}

func (k grower) finish(ctx context.Context, r *run) error {
	p := r.Plan
	if err := cancelled(r.Command); err != nil {
		return failed(ctx, "grow", p.VG, err)
	}
	hosts, err := k.hostsOf(ctx, p.VG)
	if err != nil {
		return failed(ctx, "grow", p.VG, err)
	}
	if err := k.grow(ctx, hosts, p.VG); err != nil {
		return failed(ctx, "grow", p.VG, err)
	}

	g, err := k.group(ctx, p.VG)
	if err != nil {
		return err
	}
	before := api.FormatSize(p.Size)
	if g.Size <= p.Size {
		return kind.Done("volume group %s remains at %s, because none of its LUNs has grown", p.VG, before)
	}
	hosts.warn(ctx, hosts.tell(ctx, request{Op: opSurvey}))
	return unlessStopping(ctx, kind.Done("volume group %s has grown from %s to %s on %s", p.VG, before, api.FormatSize(g.Size), hosts))
}

func (k grower) grow(ctx context.Context, hosts cluster, vg string) error {
	answers, err := hosts.askAll(ctx, request{Op: opResize, VG: vg})
	g, unread := k.group(ctx, vg)
	if err := cmp.Or(err, unread); err != nil {
		return err
	}
	for _, pv := range answers[0].PVs {
		for i, a := range answers {
			if err := sameSize(a.pv(pv.UUID).Device, pv.Device); err != nil {
				return fmt.Errorf("%s and %s disagree about %s: %w", k.Host, hosts.live[i], label(pv.Device), err)
			}
		}
	}
	for _, pv := range answers[0].PVs {
		gainsExtent := pv.Device.Size-pv.Start >= pv.Size+g.ExtentSize
		if !gainsExtent {
			continue
		}
		size := strconv.FormatInt(pv.Device.Size, 10) + "b" // explicit, because the LUN may grow again
		if err := k.SharedVGs().ChangeStorage(ctx, "pvresize", "--setphysicalvolumesize", size, pv.Name); err != nil {
			return err
		}
	}
	return nil
}

// pv returns the zero PV if a host does not list it.
func (a answer) pv(uuid string) lun.PV {
	if i := slices.IndexFunc(a.PVs, func(pv lun.PV) bool { return pv.UUID == uuid }); i >= 0 {
		return a.PVs[i]
	}
	return lun.PV{}
}

func (k grower) hasGrown(ctx context.Context, p plan) (bool, error) {
	g, err := k.group(ctx, p.VG)
	return g.Size > p.Size, err
}
