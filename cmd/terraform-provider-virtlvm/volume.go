package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// volume is virtlvm_volume. Its ID is "VG/NAME" of the configuration, also after the volume was moved.
type volume struct {
	ID       types.String `tfsdk:"id"`
	UUID     types.String `tfsdk:"uuid"`
	Name     types.String `tfsdk:"name"`
	VG       types.String `tfsdk:"vg"`
	Size     types.String `tfsdk:"size"`
	Source   types.String `tfsdk:"source"`
	Format   types.String `tfsdk:"format"`
	Thin     types.Bool   `tfsdk:"thin"`
	Template types.Bool   `tfsdk:"template"`
}

type volumes struct{}

func lvmName() []validator.String {
	return matching(`^[\w.+][\w.+-]*$`, "a name of letters, digits and any of _.+-")
}

func (volumes) schema() schema.Schema {
	return schema.Schema{Description: "A volume or template.", Attributes: map[string]schema.Attribute{
		"id":   schema.StringAttribute{Computed: true, Description: "VG/NAME, for the image or a disk of a guest."},
		"uuid": schema.StringAttribute{Computed: true, Description: "That of the logical volume."},
		"name": schema.StringAttribute{Required: true, Validators: lvmName(), Description: "A change replaces the volume."},
		"vg":   schema.StringAttribute{Required: true, Validators: lvmName(), Description: "Its volume group. A change moves the volume."},
		"size": sizeAttribute("As a guest sees it; by default that of the source. It can only grow."),
		"source": schema.StringAttribute{
			Optional: true, Validators: matching("^/", "an absolute path"),
			Description: "An image on the hosts to import. A change replaces the volume.",
		},
		"format": schema.StringAttribute{
			Optional: true, Validators: oneOf("raw", "qcow2"), Description: "raw or qcow2. A change replaces the volume.",
		},
		"thin":     schema.BoolAttribute{Optional: true, Description: "Grow on demand. A change replaces the volume."},
		"template": flagAttribute(false, "No guest can write to it."),
	}}
}

// lvName returns the second part of "VG/LV", which stays the same in a move, or else the argument.
func lvName(name string) string {
	if _, lv, found := strings.Cut(name, "/"); found && name[0] != '/' {
		return lv
	}
	return name
}

func vgName(name string) string { return strings.Split(name, "/")[0] }

// locate returns the current volume that has or had a name. With a UUID, that must be the same volume or its copy.
func (c *cluster) locate(ctx context.Context, name, uuid string) (api.Volume, error) {
	current := func(v api.Volume) bool {
		return !slices.Contains(v.Tags, model.TagSuperseded) &&
			!slices.ContainsFunc(v.Tags, func(tag string) bool { return strings.HasPrefix(tag, model.TagIncomplete) })
	}
	v, err := askAbout(ctx, c, name, host.Volume)
	if err == nil && current(v) && cmp.Or(uuid, v.UUID) == v.UUID || err != nil && api.KindOf(err) != api.KindNotFound {
		return v, err
	}
	all, err := askAbout(ctx, c, "", host.Volumes)
	if err != nil {
		return v, err
	}
	var namesakes []string
	for _, other := range all {
		if current(other) && uuid != "" && (other.UUID == uuid || slices.Contains(other.Tags, model.TagCopyOf+uuid)) {
			return askAbout(ctx, c, other.Name, host.Volume)
		}
		if current(other) && lvName(other.Name) == lvName(name) {
			namesakes = append(namesakes, other.Name)
		}
	}
	switch {
	case len(namesakes) == 1 && uuid == "":
		return askAbout(ctx, c, namesakes[0], host.Volume)
	case len(namesakes) > 0:
		return v, fmt.Errorf("cannot tell whether %s is the volume that was %s; if so, import it again", strings.Join(namesakes, " or "), name)
	case v.Name != "" && cmp.Or(uuid, v.UUID) == v.UUID:
		return v, fmt.Errorf("%s is incomplete, or a move or restore has replaced it; import its successor, or delete it", name)
	}
	if _, err := askAbout(ctx, c, vgName(name), host.Volumes); err != nil { // it may only be invisible
		return v, err
	}
	return v, errGone
}

// uuidOf returns "" for a volume that does not exist.
func (c *cluster) uuidOf(ctx context.Context, name string) (string, error) {
	v, err := askAbout(ctx, c, name, host.Volume)
	if api.KindOf(err) == api.KindNotFound {
		return "", nil
	}
	return v.UUID, err
}

func (c *cluster) createVolume(ctx context.Context, name string, req api.CommandRequest) (uuid string, _ error) {
	return c.create(ctx, req, name, func() (string, error) { return c.uuidOf(ctx, name) })
}

// creation returns the command type and the arguments that create a volume under a name.
func (m volume) creation(name string) (string, any) {
	if m.Source.IsNull() {
		return api.KindVolumeCreate, api.CreateArgs{Volume: name, Size: bytesOf(m.Size), Format: m.Format.ValueString(), Thin: m.Thin.ValueBool()}
	}
	return api.KindVolumeImport, api.ImportArgs{
		Volume: name, Source: m.Source.ValueString(), ToFormat: m.Format.ValueString(), Thin: m.Thin.ValueBool(),
	}
}

func (volumes) plan(ctx context.Context, c *cluster, ch change[volume]) (replace []string, _ error) {
	m, prior := ch.next, ch.prior
	if m.ID = types.StringUnknown(); known(m.VG) && known(m.Name) {
		m.ID = types.StringValue(m.VG.ValueString() + "/" + m.Name.ValueString())
		c.mu.Lock()
		c.planned[m.ID.ValueString()] = true
		c.mu.Unlock()
	}
	if prior != nil {
		for name, v := range map[string][2]attr.Value{
			"name": {prior.Name, m.Name}, "source": {prior.Source, m.Source}, "format": {prior.Format, m.Format}, "thin": {prior.Thin, m.Thin},
		} {
			if creationChange(v[0], v[1], ch.imported) {
				replace = append(replace, name)
			}
		}
	}
	if prior != nil && len(replace) == 0 {
		if m.Size = kept(ch.config.Size, prior.Size, m.Size); m.VG.Equal(prior.VG) {
			m.UUID = prior.UUID
		} else if known(m.VG) {
			if _, err := askAbout(ctx, c, m.VG.ValueString(), host.Volumes); err != nil {
				return nil, err
			}
		}
		return nil, checkGrowth("volume "+prior.ID.ValueString(), prior.Size, m.Size)
	}
	switch {
	case m.Source.IsNull() && ch.config.Size.IsNull():
		return nil, errors.New("specify its size or its source")
	case !ch.complete:
		return replace, nil
	}
	kind, args := m.creation(m.VG.ValueString() + "/plan-" + rand.Text()) // a replacement frees the real name
	return replace, c.probe(ctx, kind, args)
}

func (volumes) planDelete(volume) error { return nil }

func (k volumes) create(ctx context.Context, c *cluster, m *volume) error {
	name := m.ID.ValueString()
	uuid, err := c.createVolume(ctx, name, newRequest(m.creation(name)))
	if err != nil {
		return err
	}
	m.UUID = types.StringValue(uuid)
	if err := k.update(ctx, c, m, *m); err != nil {
		return incomplete{err}
	}
	return nil
}

func sizeOf(v api.Volume) int64 { return cmp.Or(v.VirtualSize, v.Size) }

func (volumes) update(ctx context.Context, c *cluster, reached *volume, next volume) error {
	v, err := c.locate(ctx, reached.ID.ValueString(), reached.UUID.ValueString())
	if err != nil {
		return err
	}
	size, template := bytesOf(next.Size), next.Template.ValueBool()
	if size != 0 && sizeText(next.Size, sizeOf(v), extentSize) != next.Size && size < sizeOf(v) {
		return fmt.Errorf("%s already has %s; specify at least that size", v.Name, api.FormatSize(sizeOf(v)))
	}
	if v.Template && (!template || size > sizeOf(v)) {
		err, v.Template = c.run(ctx, api.KindVolumeTemplate, v.Name, api.TemplateArgs{Volume: v.Name, Undo: true}), false
	}
	if err == nil && size > sizeOf(v) {
		err = c.run(ctx, api.KindVolumeResize, v.Name, api.ResizeArgs{Volume: v.Name, Size: size})
	}
	if err == nil && template && !v.Template {
		err = c.run(ctx, api.KindVolumeTemplate, v.Name, api.TemplateArgs{Volume: v.Name})
	}
	if vg := next.VG.ValueString(); err == nil && !next.VG.Equal(reached.VG) && vgName(v.Name) != vg {
		move := api.RelocateArgs{Volume: v.Name, Volumes: []string{v.Name}, ToVG: vg}
		if err = c.run(ctx, api.KindVolumeRelocate, v.Name, move); err == nil {
			v, err = c.locate(ctx, next.ID.ValueString(), v.UUID)
		}
	}
	if err != nil {
		return err
	}
	if *reached = next; next.UUID.IsUnknown() {
		reached.UUID = types.StringValue(v.UUID)
	}
	if next.Size.IsUnknown() {
		reached.Size = sizeText(next.Size, sizeOf(v), 0)
	}
	return nil
}

func (volumes) read(ctx context.Context, c *cluster, m *volume) error {
	v, err := c.locate(ctx, m.ID.ValueString(), m.UUID.ValueString())
	if err != nil {
		return err
	}
	if c.forget("volume", m.ID.ValueString()); m.Name.IsNull() {
		m.ID, m.VG, m.Name = types.StringValue(v.Name), types.StringValue(vgName(v.Name)), types.StringValue(lvName(v.Name))
	}
	m.UUID, m.Size, m.Template = types.StringValue(v.UUID), sizeText(m.Size, sizeOf(v), extentSize), types.BoolValue(v.Template)
	return nil
}

func (volumes) delete(ctx context.Context, c *cluster, m volume) error {
	v, err := c.locate(ctx, m.ID.ValueString(), m.UUID.ValueString())
	if err == nil && v.Template { // this refuses one that has linked clones
		err = c.run(ctx, api.KindVolumeTemplate, v.Name, api.TemplateArgs{Volume: v.Name, Undo: true})
	}
	if err != nil {
		return err
	}
	return c.run(ctx, api.KindVolumeDelete, v.Name, api.DeleteArgs{Volume: v.Name})
}
