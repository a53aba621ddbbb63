package importer

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/storage"
)

// plan is the stored plan. Sizes are in bytes.
type plan struct {
	api.ImportArgs
	// Images and then Templates form the backing chain, top first.
	Images    []imagefile.Image `json:"images"`
	Templates []template        `json:"templates,omitempty"`
	// Bytewise copies a qcow2 file as it is, because a conversion would lose something.
	Bytewise bool     `json:"bytewise,omitempty"`
	Size     int64    `json:"size"`              // as a guest sees it
	Need     int64    `json:"need"`              // on the volume
	Extent   int64    `json:"extent"`            // of the volume group
	Options  []string `json:"options,omitempty"` // see storage.Header
	Tags     []string `json:"tags,omitempty"`
	Note     string   `json:"note,omitempty"` // appended to the result
}

// template is a backing image on a managed volume.
type template struct {
	Volume string         `json:"volume"`
	ID     model.VolumeID `json:"id"`
	Format string         `json:"format"`
}

// Plan implements produce.Producer.
func (k volumeImport) Plan(ctx context.Context, a api.ImportArgs) (command.Plan, error) {
	p := plan{ImportArgs: a}
	if err := k.complete(ctx, &p); err != nil {
		return command.Plan{}, deps.Refusal(err)
	}
	targets := []command.Target{deps.PlannedTarget(p.Volume)}
	for _, t := range p.Templates {
		targets = append(targets, command.Target{Volume: t.ID, Name: t.Volume, Shared: true})
	}
	rec, err := deps.EncodePlan(p)
	return command.Plan{Targets: targets, Record: rec, Backend: true, Volumes: []api.PlannedVolume{
		{Volume: p.Source, Tier: api.TierFull, To: p.Volume, Bytes: p.Size, Reason: "the source is " + p.Images[0].Format + p.Note},
	}}, err
}

func (k volumeImport) complete(ctx context.Context, p *plan) (err error) {
	switch err := cmp.Or(deps.CheckBandwidth(p.Bandwidth), deps.CheckFormat(&p.ToFormat, ""), deps.ThinFormat(p.Thin, &p.ToFormat)); {
	case err != nil:
		return err
	case p.Format != "" && !imagefile.Supported(p.Format):
		return deps.BadRequest("unsupported source format %q; specify raw, qcow2, vmdk or vhdx", p.Format)
	case p.AllowExternal && !command.ByRoot(ctx):
		return deps.RootOnly("specify --allow-external")
	}
	if p.Volume, err = k.UnusedName(ctx, p.Volume); err != nil {
		return err
	}
	top, err := k.planChain(ctx, p)
	if err != nil {
		return err
	}
	if err := p.chooseMethod(top); err != nil {
		return err
	}
	return k.planSpace(ctx, p, top)
}

// chooseMethod decides the format and tags of the volume, and refuses a copy that would lose a property of the image.
func (p *plan) chooseMethod(top imagefile.Description) error {
	ignored := top.Content != top.Format
	if ignored && top.Content == imagefile.FormatByName(top.File.Path) && (p.ToFormat == "" || p.Thin) {
		return deps.BadRequest("%s is a %s image, not raw; omit --format, or add --to-format raw to copy the file byte for byte", p.Source, top.Content)
	}
	if top.Format == deps.FormatQcow2 {
		p.ToFormat = cmp.Or(p.ToFormat, deps.FormatQcow2)
	}
	p.ToFormat, p.Options = cmp.Or(p.ToFormat, deps.FormatRaw), top.Header.Options
	p.Tags = storage.Layer{Image: api.Image{Format: p.ToFormat}, Header: top.Header}.Tags()
	p.Note = "; the volume's format is " + p.ToFormat
	switch {
	case top.Content == storage.LUKS || top.Header.Keys.Length > 0:
		p.Note += "; it is encrypted: attach it with --secret, unless the guest decrypts it"
	case ignored:
		p.Note += fmt.Sprintf("; the %s header of the source is treated as guest data", top.Content)
	}
	property := lostByConversion(top)
	switch {
	case property == "" || p.Format == deps.FormatRaw:
		return nil
	case p.ToFormat != top.Format:
		return deps.Unsupported("%s has %s, which changing its format would drop; omit --to-format and --thin", p.Source, property)
	case len(p.Images) > 1 || len(top.Data) > 0 || len(p.Templates) > 0 && !strings.HasPrefix(top.Header.Backing, "/dev/"):
		return deps.Unsupported("%s has %s, which merging it with the files that it names would drop; make it self-contained with qemu-img first", p.Source, property)
	case len(p.Templates) > 0:
		p.Tags = append(p.Tags, model.TagBacking+p.Templates[0].ID.LV)
		p.Note += "; it needs the backing image " + p.Templates[0].Volume
	}
	p.Bytewise = top.Format == deps.FormatQcow2
	return nil
}

func lostByConversion(d imagefile.Description) string {
	switch {
	case d.Header.Keys.Length > 0 || d.Content == storage.LUKS:
		return "encryption"
	case d.Header.Snapshots > 0:
		return "internal snapshots"
	case d.Header.Bitmaps > 0:
		return "dirty bitmaps"
	}
	return ""
}

func (k volumeImport) planSpace(ctx context.Context, p *plan, top imagefile.Description) (err error) {
	if p.Size, err = top.VirtualSize(ctx, k.Files); err != nil {
		return err
	}
	if p.Size <= 0 || p.Size > deps.MaxSize {
		return deps.BadRequest("%s has the invalid disk size of %d bytes; check the image", p.Source, p.Size)
	}
	if p.Need, err = k.VolumeSize(ctx, p.ToFormat, p.Size, deps.Sector, p.Options...); err != nil {
		return err
	}
	if p.Bytewise {
		if top.Header.Snapshots > 0 { // they keep their clusters while the guest rewrites its disk
			p.Need += top.File.Size
		}
		p.Need = max(p.Need+top.Header.Keys.Length, top.File.Size)
	}
	if p.Thin {
		if err := k.planThin(ctx, p); err != nil {
			return err
		}
	}
	var free int64
	if p.Extent, free, err = k.Engine.ExtentSize(ctx, deps.VGOf(p.Volume)); err != nil {
		return err
	}
	if need := deps.RoundUp(p.Need, p.Extent); need > free {
		return k.NoRoom(ctx, deps.VGOf(p.Volume), need, free)
	}
	return nil
}

// planThin sizes the volume for the data of the image.
func (k volumeImport) planThin(ctx context.Context, p *plan) (err error) {
	used := p.Images[0].File.Size
	if !p.Bytewise {
		var data int64
		for _, image := range p.Images {
			size, err := image.DataSize(ctx, k.Files, deps.ClusterSize(p.Options))
			if err != nil {
				return err
			}
			data += size
		}
		for _, t := range p.Templates {
			data += k.LayerData(ctx, t.Volume, t.Format, p.Size, p.Options)
		}
		if used, err = k.ImageSize(ctx, p.Size, data, p.Options); err != nil {
			return err
		}
	}
	p.Tags = deps.WithThin(p.Tags, p.Size)
	p.Need, err = k.ThinSize(ctx, deps.VGOf(p.Volume), p.Size, used)
	return err
}
