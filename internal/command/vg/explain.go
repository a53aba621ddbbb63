package vg

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

func (p plan) object() command.Object { return command.Object{Name: "volume group " + p.VG} }

func (adder) Explain(_ context.Context, d *command.Description, p plan) error {
	d.Change(command.Object{Name: "LUN " + p.LUN.Path, ID: p.LUN.WWID}, "volume group", "", p.VG).Detail = api.FormatSize(p.LUN.Size)
	return nil
}

func (grower) Explain(_ context.Context, d *command.Description, p plan) error {
	d.Change(p.object(), "size", api.FormatSize(p.Size), "that of its LUNs")
	return nil
}

func (k reducer) Explain(ctx context.Context, d *command.Description, p plan) error {
	d.Change(command.Object{Name: "LUN " + p.LUN.Path, ID: p.PV}, "volume group", p.VG, "")
	k.Sequence.Explain(ctx, d, p.Goal)
	return nil
}

func (k evacuator) Explain(ctx context.Context, d *command.Description, p plan) error {
	isReopened := p.ToVG == ""
	d.Change(p.object(), "takes new volumes", api.YesNo(!isReopened), api.YesNo(isReopened))
	if !isReopened {
		k.Sequence.Explain(ctx, d, p.Goal)
	}
	return nil
}

func (remover) Explain(_ context.Context, d *command.Description, p plan) error {
	d.Lose(p.object(), "the empty volume group and its lockspace")
	for i, device := range p.Devices {
		d.Change(command.Object{Name: "LUN " + device.Path, ID: p.PVs[i]}, "volume group", p.VG, "")
	}
	if p.Heir != "" {
		d.Change(command.Object{Name: "the global lock"}, "volume group", p.VG, p.Heir)
	}
	return nil
}

func (k extentMover) Explain(ctx context.Context, d *command.Description, p extentPlan) error {
	volume, pv, _, err := k.observe(ctx, p.PVMoveArgs)
	if err != nil {
		return err
	}
	d.Change(command.VolumeObject(volume.Name(), volume.ID), "extents", "on "+pv.Name, "on the other LUNs")
	return nil
}
