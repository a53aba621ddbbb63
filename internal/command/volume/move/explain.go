package move

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

func (volumeMove) Explain(_ context.Context, d *command.Description, plan movePlan) error {
	plan.explain(d)
	return nil
}

func (volumeRelocate) Explain(_ context.Context, d *command.Description, plan movePlan) error {
	plan.explain(d)
	return nil
}

func (k guestMove) Explain(ctx context.Context, d *command.Description, plan guestMovePlan) error {
	plan.explain(d)
	if plan.Migration != nil {
		plan.Migration.Explain(ctx, d)
	}
	if plan.WithVolumes != nil {
		plan.WithVolumes.Explain(ctx, d)
	}
	for _, stage := range plan.Stages {
		if stage.ToHost != "" {
			d.Change(command.GuestObject(stage.Guest, ""), "host", k.Host, stage.ToHost)
		}
	}
	for _, flatten := range plan.Flatten {
		d.Change(command.Object{Name: "volume " + flatten.Volume}, "backing images", "needed", "")
	}
	for _, name := range plan.Prune {
		source, err := k.Engine.Lookup(ctx, name)
		if err != nil {
			return err
		}
		d.Lose(command.VolumeObject(name, source.ID), "the original, once the guest uses the copy").Detail = api.FormatSize(source.Size)
	}
	return nil
}

func (p movePlan) explain(d *command.Description) {
	d.AddVolumeTable()
	for _, disk := range p.Disks {
		if disk.Format != "" && disk.ToFormat != "" {
			d.Change(command.VolumeObject(disk.Volume, disk.SourceID), "format", disk.Format, disk.ToFormat)
		}
	}
}
