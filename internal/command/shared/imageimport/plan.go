// Package imageimport plans and runs the copy of one disk image to a new volume. The image is a file, a block device or a template.
package imageimport

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/storage"
)

// Planner inspects images and prepares their copies.
type Planner struct{ deps.Deps }

// Plan is the stored plan of one copy. Sizes are in bytes.
type Plan struct {
	api.ImportArgs
	// Images and then Templates form the backing chain, top first.
	Images    []imagefile.Image `json:"images"`
	Templates []template        `json:"templates,omitempty"`
	// Chain is the result of deps.Admit for the Templates.
	Chain []api.Image `json:"-"`
	// Below are the files of the Images as the backing chain of an Empty overlay; see Planner.Deferred.
	Below []api.Image `json:"below,omitempty"`
	// Bytewise copies a qcow2 file as it is, because a conversion would lose something.
	Bytewise bool `json:"bytewise,omitempty"`
	// Encrypted is set if the image needs a key, which the guest itself may supply.
	Encrypted bool `json:"-"`
	// Empty copies nothing. The new image is an overlay on the templates, if there are any.
	Empty   bool     `json:"empty,omitempty"`
	Size    int64    `json:"size"`              // as a guest sees it
	Need    int64    `json:"need"`              // on the volume
	Extent  int64    `json:"extent"`            // of the volume group
	Options []string `json:"options,omitempty"` // see storage.Header
	Tags    []string `json:"tags,omitempty"`
	Note    string   `json:"note,omitempty"` // appended to the result
}

// template is a backing image on a managed volume.
type template struct {
	Volume string         `json:"volume"`
	ID     model.VolumeID `json:"id"`
	Format string         `json:"format"`
}

// Targets returns the new volume and the templates that the copy reads.
func (p Plan) Targets() []command.Target {
	targets := []command.Target{command.PlannedTarget(p.Volume)}
	for _, t := range p.Templates {
		targets = append(targets, command.Target{Volume: t.ID, Name: t.Volume, Shared: true})
	}
	return targets
}

// SourceFormat returns the format of the top image.
func (p Plan) SourceFormat() string {
	if len(p.Images) == 0 {
		return p.Templates[0].Format
	}
	return p.Images[0].Format
}

// File plans the copy of a file or block device. A size other than 0 enlarges a qcow2 volume's disk.
func (k Planner) File(ctx context.Context, a api.ImportArgs, size int64) (Plan, error) {
	p := Plan{ImportArgs: a, Size: size}
	err := k.complete(ctx, &p)
	return p, refuse.TimeoutAsRefusal(err)
}

func (p *Plan) checkArgs(ctx context.Context) error {
	if err := refuse.InvalidBandwidth(p.Bandwidth); err != nil {
		return err
	}
	if err := copyplan.CheckFormat(&p.ToFormat, ""); err != nil {
		return err
	}
	if err := copyplan.ThinFormat(p.Thin, &p.ToFormat); err != nil {
		return err
	}
	switch {
	case p.Format != "" && !imagefile.Supported(p.Format):
		return refuse.BadRequest("unsupported source format %q; specify raw, qcow2, vmdk or vhdx", p.Format)
	case p.AllowExternal && !command.ByRoot(ctx):
		return refuse.RootOnly("specify --allow-external")
	}
	return nil
}

func (k Planner) complete(ctx context.Context, p *Plan) (err error) {
	if err := p.checkArgs(ctx); err != nil {
		return err
	}
	if p.Volume, err = k.Destinations().UnusedName(ctx, p.Volume); err != nil {
		return err
	}
	top, err := k.planChain(ctx, p)
	if err != nil {
		return err
	}
	if err := p.chooseMethod(top); err != nil {
		return err
	}
	size, err := top.VirtualSize(ctx, k.Files)
	if err != nil {
		return err
	}
	return k.planSpace(ctx, p, size, top)
}

// chooseMethod decides the format and tags of the volume, and refuses a copy that would lose a property of the image.
func (p *Plan) chooseMethod(top imagefile.Description) error {
	ignored := top.Content != top.Format
	looksMistaken := ignored && top.Content == imagefile.FormatByName(top.File.Path)
	if looksMistaken && (p.ToFormat == "" || p.Thin) {
		return refuse.BadRequest("%s is a %s image, not raw; omit --format, or add --to-format raw to copy the file byte for byte",
			p.Source, top.Content)
	}
	if top.Format == storage.Qcow2 {
		p.ToFormat = cmp.Or(p.ToFormat, storage.Qcow2)
	}
	p.ToFormat = cmp.Or(p.ToFormat, storage.Raw)
	p.Options = top.Header.Options
	p.Tags = storage.Layer{Image: api.Image{Format: p.ToFormat}, Header: top.Header}.Tags()
	p.Note = "; the volume's format is " + p.ToFormat
	switch {
	case top.Content == storage.LUKS || top.Header.Keys.Length > 0:
		p.Encrypted = true
		p.Note += "; it is encrypted: attach it with --secret, unless the guest decrypts it"
	case ignored:
		p.Note += fmt.Sprintf("; the %s header of the source is treated as guest data", top.Content)
	}
	property := lostByConversion(top)
	namesTemplateIndirectly := len(p.Templates) > 0 && !strings.HasPrefix(top.Header.Backing, "/dev/")
	switch {
	case property == "" || p.Format == storage.Raw:
		return nil
	case p.ToFormat != top.Format:
		return refuse.Unsupported("%s has %s, which changing its format would drop; omit --to-format and --thin", p.Source, property)
	case len(p.Images) > 1 || len(top.Data) > 0 || namesTemplateIndirectly:
		return refuse.Unsupported("%s has %s, which merging it with the files that it names would drop; "+
			"make it self-contained with qemu-img first", p.Source, property)
	case len(p.Templates) > 0:
		p.Tags = append(p.Tags, model.TagBacking+p.Templates[0].ID.LV)
		p.Note += "; it needs the backing image " + p.Templates[0].Volume
	}
	p.Bytewise = top.Format == storage.Qcow2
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

// setSize sets the size of the disk to that of its source, unless a larger one was requested.
func (p *Plan) setSize(source int64) error {
	p.Size = cmp.Or(p.Size, source)
	switch {
	case source <= 0 || source > copyplan.MaxSize:
		return refuse.BadRequest("%s has the invalid disk size of %d bytes; check the image", p.Source, source)
	case p.Size < source:
		return refuse.BadRequest("the disk cannot be smaller than %s (%s requested, %s required); specify a larger --size, or omit it",
			p.Source, api.FormatSize(p.Size), api.FormatSize(source))
	case p.Size > source && p.Bytewise:
		return refuse.Unsupported("%s cannot be enlarged while it is copied; omit --size, or rewrite it with 'qemu-img convert' first", p.Source)
	}
	return nil
}

// planSpace sizes the volume for a source whose disk has size bytes. top is zero unless the source is a file that is copied.
func (k Planner) planSpace(ctx context.Context, p *Plan, size int64, top imagefile.Description) (err error) {
	if err := p.setSize(size); err != nil {
		return err
	}
	vg := managedlv.VGOf(p.Volume)
	if p.Need, err = k.copyOf(*p, top).Size(ctx, k.Sizer(), vg); err != nil {
		return err
	}
	if p.Thin {
		p.Tags = copyplan.WithThin(p.Tags, p.Size)
	}
	var free int64
	if p.Extent, free, err = k.Engine.ExtentSize(ctx, vg); err != nil {
		return err
	}
	if need := copyplan.RoundUp(p.Need, p.Extent); need > free {
		return k.Sizer().NoRoom(ctx, vg, need, free)
	}
	return nil
}

// copyOf describes a plan to package copyplan. That gets no name from a header, and opens nothing: it measures only the
// images that planChain has authorized.
func (k Planner) copyOf(p Plan, top imagefile.Description) copyplan.Copy {
	src := copyplan.Source{File: top.File, Untrusted: true}
	src.Size = top.File.Size
	src.Image.Format = top.Format
	src.Image.Header = storage.Header{Options: p.Options, Snapshots: top.Header.Snapshots, Keys: top.Header.Keys}
	src.Measure = func(ctx context.Context) (int64, error) { return k.measure(ctx, p) }
	want := copyplan.Wanted{Format: p.ToFormat, Size: p.Size, Thin: p.Thin, KeepOptions: true, Unit: copyplan.Sector}
	return copyplan.Decided(src, want, !p.Bytewise)
}

// measure returns an upper bound for a qcow2 image with the data of all images and templates.
func (k Planner) measure(ctx context.Context, p Plan) (int64, error) {
	unit := storage.ClusterSize(p.Options)
	if len(p.Below) > 0 {
		unit = pullChunk
	}
	var data int64
	for _, image := range p.Images {
		size, err := image.DataSize(ctx, k.Files, unit)
		if err != nil {
			return 0, err
		}
		data += size
	}
	for _, t := range p.Templates {
		data += k.Sizer().LayerData(ctx, t.Volume, t.Format, p.Size, p.Options)
	}
	return k.Sizer().ImageSize(ctx, p.Size, data, p.Options)
}
