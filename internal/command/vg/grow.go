package vg

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/san/lun"
)

// grower implements vg.grow.
type grower struct{ change[api.VGArgs] }

func (k grower) Plan(ctx context.Context, a api.VGArgs) (command.Plan, error) {
	p, err := k.planFor(ctx, a.VG)
	if err != nil {
		return command.Plan{}, err
	}
	hosts, err := k.hostsOf(ctx, p.VG)
	if err == nil {
		err = hosts.tell(ctx, request{})
	}
	if err != nil {
		return command.Plan{}, err
	}
	hosts.warn(ctx)
	return p.encode(targetSpace, fmt.Sprintf("the LUNs of %s are rescanned on %s, and it grows if all see the same sizes", p.VG, hosts))
}

func (k grower) Finish(ctx context.Context, c command.Command, p plan, _ command.Status) (command.Verdict, error) {
	hosts, err := k.hostsOf(ctx, p.VG)
	if err = cmp.Or(cancelled(c), err); err == nil {
		err = k.grow(ctx, hosts, p.VG)
	}
	if err != nil {
		return failed(ctx, "grow", p.VG, err)
	}
	g, err := k.group(ctx, p.VG)
	if g.Size <= p.Size {
		return deps.Done("volume group %s remains at %s, because none of its LUNs has grown", p.VG, api.FormatSize(p.Size)), err
	}
	hosts.warn(ctx, hosts.tell(ctx, request{Op: opSurvey}))
	return deps.Done("volume group %s has grown from %s to %s on %s", p.VG, api.FormatSize(p.Size), api.FormatSize(g.Size), hosts), ctx.Err()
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
		if pv.Device.Size-pv.Start >= pv.Size+g.ExtentSize && err == nil { // the size is explicit because the LUN may grow again
			err = k.ChangeStorage(ctx, "pvresize", "--setphysicalvolumesize", strconv.FormatInt(pv.Device.Size, 10)+"b", pv.Name)
		}
	}
	return err
}

// pv returns the zero PV if a host does not list it.
func (a answer) pv(uuid string) lun.PV {
	if i := slices.IndexFunc(a.PVs, func(pv lun.PV) bool { return pv.UUID == uuid }); i >= 0 {
		return a.PVs[i]
	}
	return lun.PV{}
}

func (k grower) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	return investigate(c, func(p plan) (bool, error) {
		g, err := k.group(ctx, p.VG)
		return g.Size > p.Size, err
	})
}
