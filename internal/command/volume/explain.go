package volume

import (
	"cmp"
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/copies"
)

func (volumeCreate) Explain(_ context.Context, d *command.Description, plan createPlan) error {
	volume := command.NewVolumeObject(plan.Volume)
	if plan.Size > 0 {
		d.Change(volume, "size", "", api.FormatSize(plan.Size))
	}
	d.Change(volume, "format", "", plan.Format)
	d.Change(volume, "backing image", "", plan.Backing)
	if plan.Thin {
		d.Change(volume, "allocation", "", "thin")
	}
	if plan.Secret != "" {
		d.Change(volume, "encryption", "", "with the secret "+plan.Secret)
	}
	return nil
}

func (volumeCopy) Explain(_ context.Context, d *command.Description, plan copies.Plan) error {
	destination := command.VolumeObject(plan.Destination, plan.Existed)
	if plan.Existed != (model.VolumeID{}) {
		d.Lose(destination, "all its data")
	}
	d.Change(destination, "content", "", "a copy of "+plan.Source).ID = plan.SourceID.LV
	return nil
}

func (k volumeErase) Explain(_ context.Context, d *command.Description, plan erasePlan) error {
	what := "all its data"
	if k.remove {
		what = "the volume and all its data"
	}
	d.Lose(command.VolumeObject(plan.Volume, plan.ID), what).Detail = api.FormatSize(plan.Size)
	return nil
}

func (volumeCompact) Explain(_ context.Context, d *command.Description, plan compactPlan) error {
	change := d.Change(command.VolumeObject(plan.Volume, plan.ID), "allocation", "as it has grown", "as much as its data needs")
	change.Detail = "now " + api.FormatSize(plan.Old)
	if plan.obstacle != "" {
		change.Detail += "; space within the image is not reclaimed because " + plan.obstacle
	}
	return nil
}

func (volumeFlatten) Explain(_ context.Context, d *command.Description, plan flattenPlan) error {
	d.Change(command.VolumeObject(plan.Volume, plan.ID), "backing images", strings.Join(plan.formerBacking(), ", "), "")
	return nil
}

func (k volumeTemplate) Explain(ctx context.Context, d *command.Description, plan templatePlan) error {
	volume, err := k.Engine.Lookup(ctx, plan.Volume)
	if err != nil || plan.reached(volume) {
		return err
	}
	d.Change(command.VolumeObject(plan.Volume, plan.ID), "template", api.YesNo(plan.Undo), api.YesNo(!plan.Undo)).Detail = plan.consequence
	return nil
}

func (k volumeAssign) Explain(ctx context.Context, d *command.Description, plan assignPlan) error {
	volume, err := k.Engine.Lookup(ctx, plan.Volume)
	if err != nil {
		return err
	}
	before, err := k.Identities().DiskOf(ctx, volume)
	if err != nil {
		return err
	}

	object := command.VolumeObject(plan.Volume, plan.ID)
	if before.Owner != plan.Disk.Owner {
		d.Change(object, "owner", k.nameOfOwner(before.Owner), k.nameOfOwner(plan.Disk.Owner))
	}
	d.Change(object, "label", before.Label, plan.Disk.Label)
	if plan.NewID {
		d.Change(object, "disk ID", before.ID, "a new one")
	}
	return nil
}

func (k volumeAssign) nameOfOwner(owner string) string {
	if owner == "" {
		return ""
	}
	if owner == model.DiskIndependent {
		return "independent"
	}
	entry, _ := k.Registry.Lookup(owner)
	if dom, _ := k.Local().Definition("", owner); dom != nil { //nolint:errcheck // the UUID will do
		return "guest " + dom.Name
	}
	return "guest " + cmp.Or(entry.Name, owner)
}
