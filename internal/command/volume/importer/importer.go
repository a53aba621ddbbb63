// Package importer implements volume.import, which copies a disk image from a file or block device to a new volume.
package importer

import (
	"context"
	"fmt"
	"uuid"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/imageimport"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/newvolumes"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{Name: api.KindVolumeImport, Access: deps.Members, Kind: newvolumes.Kind(d, volumeImport{d}), Recovery: deps.OnlyCreates},
	}
}

// volumeImport runs on the host that was asked, because the path is meaningful only there.
type volumeImport struct{ deps.Deps }

// plan is the stored plan.
type plan struct {
	imageimport.Plan
	// Replaces is set if the volume takes the name of a template.
	Replaces *replacement `json:"replaces,omitempty"`
}

func (volumeImport) Unplanned(a api.ImportArgs) plan {
	return plan{Plan: imageimport.Plan{ImportArgs: a}}
}

func (k volumeImport) Product(c command.Command, p plan) newvolumes.Product {
	volume := dest.NewVolume(k.Deps, activation.Owner{Key: c.Key}, p.Volume, p.Tags...)
	product := newvolumes.Product{
		Outputs: []dest.Dest{volume},
		Action:  fmt.Sprintf("import %s to %s", p.Source, p.Volume),
		Success: fmt.Sprintf("imported %s to %s, verified", p.Source, p.Volume),
		Notes:   newvolumes.Notes{command.NoteOf(p.Note)},
	}
	switch {
	case p.Replaces != nil:
		product.Outputs = []dest.Dest{newEdition{volume, *p.Replaces}}
		product.Notes.Add("it replaces the template %s for new guests, and existing ones keep their image", p.Replaces.Name)
	case p.Replace && p.Size == 0: // without the plan, the name of the new volume is unknown
		product.Outputs = nil
	case p.Template:
		product.Notes.Add("it is a template")
	}
	return product
}

func (k volumeImport) Plan(ctx context.Context, a api.ImportArgs) (command.Plan, error) {
	if a.MediumOf != "" && !isCanonicalUUID(a.MediumOf) {
		return command.Plan{}, refuse.BadRequest("invalid medium_of %.60q; specify the UUID of a guest", a.MediumOf)
	}
	replaces, err := k.planReplacement(ctx, a)
	if err != nil {
		return command.Plan{}, err
	}
	if replaces != nil {
		a.Volume = editionName(replaces.Name, k.Now())
	}
	copied, err := imageimport.Planner(k).File(ctx, a, 0)
	if err != nil {
		return command.Plan{}, err
	}

	p := plan{Plan: copied, Replaces: replaces}
	if a.Template {
		if err := p.makeTemplate(); err != nil {
			return command.Plan{}, err
		}
	}
	if a.MediumOf != "" {
		p.Tags = append(p.Tags, model.TagMedium, model.TagGuest+a.MediumOf)
	}
	return command.Plan{Targets: p.Targets(), Record: p, Backend: true, Volumes: []api.PlannedVolume{
		{Volume: p.Source, Tier: api.TierFull, To: p.Volume, Bytes: p.Size, Reason: "the source is " + p.SourceFormat() + p.Note},
	}}, nil
}

func isCanonicalUUID(text string) bool {
	parsed, err := uuid.Parse(text)
	return err == nil && parsed.String() == text
}

func (volumeImport) Explain(_ context.Context, d *command.Description, p plan) error {
	if p.Replaces != nil { // the name of the volume differs in each plan
		template := command.Object{Name: "template " + p.Replaces.Name}
		change := d.Change(template, "image of new guests", p.Replaces.Image, "a copy of "+p.Source)
		change.Detail = api.FormatSize(p.Size) + ", in a new volume; existing guests keep their image"
		return nil
	}
	volume := command.NewVolumeObject(p.Volume)
	d.Change(volume, "content", "", "a copy of "+p.Source).Detail = api.FormatSize(p.Size)
	if p.Template {
		d.Change(volume, "template", "", api.YesNo(true))
	}
	return nil
}

func (k volumeImport) Prepare(ctx context.Context, w activation.Owner, p plan, outputs []dest.Dest) ([]job.Step, error) {
	return imageimport.Planner(k).Prepare(ctx, w, p.Plan, outputs[0])
}

func (k volumeImport) Result(ctx context.Context, _ command.Command, p plan) any {
	v, err := k.Engine.Lookup(ctx, p.Volume)
	tolerate.Warn(ctx, "describe the volume in the result", err)
	if p.ToFormat == storage.Raw {
		p.Size = copyplan.RoundUp(p.Size, p.Extent)
	}
	return managedlv.Result(p.Volume, v, p.ToFormat, p.Size)
}
