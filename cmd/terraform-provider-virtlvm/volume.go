package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework-timeouts/resource/timeouts"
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
	DiskID   types.String `tfsdk:"disk_id"`

	Timeouts timeouts.Value `tfsdk:"timeouts"`
}

type volumes struct{}

func lvmName() []validator.String {
	return matching(`^[\w.+][\w.+-]*$`, "a name of letters, digits and any of _.+-")
}

func (volumes) schema() schema.Schema {
	return schema.Schema{Description: "A template, or a disk that outlives its guests.", Attributes: map[string]schema.Attribute{
		"id":   schema.StringAttribute{Computed: true, Description: "VG/NAME, for the image or a disk of a guest."},
		"uuid": schema.StringAttribute{Computed: true, Description: "That of the logical volume."},
		"name": schema.StringAttribute{Required: true, Validators: lvmName(), Description: "A change replaces the volume."},
		"vg":   schema.StringAttribute{Required: true, Validators: lvmName(), Description: "Its volume group. A change moves the volume."},
		"size": sizeAttribute("As a guest sees it; by default that of the source. It can only grow."),
		"source": schema.StringAttribute{
			Optional: true, Validators: matching("^/", "an absolute path"),
			Description: "An image on the hosts to import. A change replaces the volume, but gives a template a new image " +
				"under its name, which only new guests get.",
		},
		"format": schema.StringAttribute{
			Optional: true, Validators: oneOf("raw", "qcow2"), Description: "raw or qcow2. A change replaces the volume.",
		},
		"thin":     schema.BoolAttribute{Optional: true, Description: "Grow on demand. A change replaces the volume."},
		"template": flagAttribute(false, "No guest can write to it."),
		"disk_id":  schema.StringAttribute{Computed: true, Description: "Its identity, which survives snapshots, moves and restores."},
	}}
}

// find returns the volumes of the resource's disk. It returns errGone only if that is certain.
func (m volume) find(ctx context.Context, c *cluster) (catalog, error) {
	all, err := c.catalog(ctx)
	if err != nil {
		return nil, err
	}
	name, uuid := m.ID.ValueString(), m.UUID.ValueString()
	if uuid == "" { // it is being imported
		return all.named(name)
	}
	// The state of release 0.3.0 has only the UUID, and the moves of that release record only the original of a copy.
	original := all.where(func(v api.Volume) bool { return v.UUID == uuid }).newest()
	volumes := all.disk(cmp.Or(m.DiskID.ValueString(), original.Disk.ID, uuid))
	if last := volumes.newest(); last.Replaced || (m.Template.ValueBool() && !volumes.has(isValid)) {
		if image := all.newestImage(cmp.Or(last.TemplateName, name)); image.Name != "" {
			return all.disk(image.Disk.ID), nil
		}
	}
	if volumes.has(isValid) {
		return volumes, nil
	}
	if copies := all.ids(func(v api.Volume) bool { return hasTag(v, model.TagCopyOf+uuid) }); len(copies) == 1 {
		return all.disk(copies[0]), nil
	}
	for _, v := range all {
		if isValid(v) && lvName(v.Name) == lvName(name) && !v.Disk.Assigned {
			return nil, fmt.Errorf("cannot tell whether %s is the volume that was %s; if so, import it again", v.Name, name)
		}
	}
	if _, err := askAbout(ctx, c, vgName(name), host.Volumes); err != nil { // it may only be invisible
		return nil, err
	}
	_, err = volumes.current()
	return nil, err
}

// holder returns the volume that has the name of a new one, or whose disk is known by it, or else the zero value.
func (c *cluster) holder(ctx context.Context, name string) (api.Volume, error) {
	all, err := c.catalog(ctx)
	if image := all.newestImage(name); image.Name != "" {
		return image, err
	}
	return all.where(func(v api.Volume) bool {
		return v.Name == name || isValid(v) && v.Disk.Assigned && v.Disk.Label == name
	}).newest(), err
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

func (k volumes) create(ctx context.Context, c *cluster, m *volume) error {
	name := m.ID.ValueString()
	uuid, err := c.create(ctx, newRequest(m.creation(name)), "volume "+name, func() (string, error) {
		v, err := c.holder(ctx, name)
		return v.UUID, err
	})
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

// observe returns the volumes of the disk, and the details of the current one.
func (m volume) observe(ctx context.Context, c *cluster) (catalog, api.Volume, error) {
	all, err := m.find(ctx, c)
	if err != nil {
		return nil, api.Volume{}, err
	}
	v, err := c.describe(ctx, all)
	return all, v, err
}

func (k volumes) update(ctx context.Context, c *cluster, reached *volume, next volume) error {
	if known(reached.DiskID) && next.DiskID.IsUnknown() { // see planNewImage
		if err := importNewImage(ctx, c, reached, next); err != nil {
			return err
		}
	}
	all, v, err := reached.observe(ctx, c)
	if err != nil {
		return err
	}
	if err := k.reshape(ctx, c, v, next); err != nil {
		return err
	}
	if vg := next.VG.ValueString(); !next.VG.Equal(reached.VG) && vgName(v.Name) != vg {
		if err := c.clearDestination(ctx, all, vg); err != nil {
			return err
		}
		kind, args := movement(v, vg)
		if err := c.run(ctx, kind, v.Name, args); err != nil {
			return err
		}
		if _, v, err = reached.observe(ctx, c); err != nil {
			return err
		}
	}
	// The label lets guests find the disk by the ID of the resource.
	if label := next.ID.ValueString(); v.Disk.Owner != model.DiskIndependent || v.Disk.Label != label {
		c.assigning.Lock()
		defer c.assigning.Unlock()
		if err := c.run(ctx, api.KindVolumeAssign, v.Name, api.AssignArgs{Volume: v.Name, Independent: true, Label: label}); err != nil {
			return err
		}
	}
	*reached = next
	reached.UUID = filled(next.UUID, v.UUID)
	reached.DiskID = filled(next.DiskID, v.Disk.ID)
	if next.Size.IsUnknown() {
		reached.Size = sizeText(next.Size, sizeOf(v), 0)
	}
	return nil
}

// reshape changes the size of a volume, and whether it is a template.
func (volumes) reshape(ctx context.Context, c *cluster, v api.Volume, next volume) error {
	if err := checkHolds(v.Name, sizeOf(v), next.Size); err != nil {
		return err
	}
	grows := bytesOf(next.Size) > sizeOf(v)
	if v.Template && (grows || !next.Template.ValueBool()) {
		if err := c.run(ctx, api.KindVolumeTemplate, v.Name, api.TemplateArgs{Volume: v.Name, Undo: true}); err != nil {
			return err
		}
		v.Template = false
	}
	if grows {
		if err := c.run(ctx, api.KindVolumeResize, v.Name, api.ResizeArgs{Volume: v.Name, Size: bytesOf(next.Size)}); err != nil {
			return err
		}
	}
	if v.Template || !next.Template.ValueBool() {
		return nil
	}
	return c.run(ctx, api.KindVolumeTemplate, v.Name, api.TemplateArgs{Volume: v.Name})
}

// checkHolds refuses a size that is too small for an image.
func checkHolds(image string, content int64, size types.String) error {
	if known(size) && content-bytesOf(size) >= extentSize {
		return fmt.Errorf("%s already has %s; specify at least that size", image, api.FormatSize(content))
	}
	return nil
}

// movement returns the command type and the arguments that move a volume. The disk of a guest moves with its snapshots.
func movement(v api.Volume, vg string) (string, any) {
	if len(v.Writers) == 1 && !v.Template {
		return api.KindGuestMove, api.GuestMoveArgs{Guest: v.Writers[0], ToVG: vg, Disks: []string{v.Name}}
	}
	return api.KindVolumeRelocate, api.RelocateArgs{Volume: v.Name, Volumes: []string{v.Name}, ToVG: vg}
}

func (volumes) read(ctx context.Context, c *cluster, m *volume) error {
	all, err := m.find(ctx, c)
	if err != nil {
		return err
	}
	v := all.newest()
	if !v.Thin { // only its header or a definition has the size
		if v, err = askAbout(ctx, c, v.Name, host.Volume); err != nil {
			return err
		}
	}
	c.notes.forget("volume " + m.ID.ValueString())
	if m.Name.IsNull() {
		if err := m.adopt(v); err != nil {
			return err
		}
	}
	if !all.has(func(v api.Volume) bool { return v.UUID == m.UUID.ValueString() && isValid(v) }) {
		m.UUID = types.StringValue(v.UUID)
	}
	if isCurrent(v) || m.Size.IsNull() {
		m.Size = sizeText(m.Size, sizeOf(v), extentSize)
	}
	m.DiskID = types.StringValue(v.Disk.ID)
	m.Template = types.BoolValue(v.Template)
	return nil
}

// adopt names an imported volume as its earlier configuration did, or else as the import does.
func (m *volume) adopt(v api.Volume) error {
	if v.Disk.Assigned && v.Disk.Owner != model.DiskIndependent && !v.Template {
		return fmt.Errorf("%s belongs to guest %s, and would be deleted with it; run %s first",
			v.Name, v.Disk.Owner, api.Advise("virtlvm volume assign %s --independent", v.Name))
	}
	if v.Disk.Assigned && strings.Contains(v.Disk.Label, "/") {
		m.ID = types.StringValue(v.Disk.Label)
	}
	m.VG = types.StringValue(vgName(m.ID.ValueString()))
	m.Name = types.StringValue(lvName(m.ID.ValueString()))
	return nil
}

func (volumes) delete(ctx context.Context, c *cluster, m volume) error {
	all, v, err := m.observe(ctx, c)
	if err != nil {
		return err
	}
	if len(v.Writers) > 0 {
		return fmt.Errorf("%s is a disk of guest %s; remove it from that guest, and apply that first", v.Name, v.Writers[0])
	}
	if err := c.deleteReplacedImages(ctx, v); err != nil {
		return err
	}
	if v.Template { // this refuses one that has linked clones
		if err := c.run(ctx, api.KindVolumeTemplate, v.Name, api.TemplateArgs{Volume: v.Name, Undo: true}); err != nil {
			return err
		}
	}
	others, err := c.catalog(ctx)
	if err != nil {
		return err
	}
	// A move by release 0.3.0 has left an original without the identity.
	originals := others.where(func(old api.Volume) bool {
		return old.Disk.ID != v.Disk.ID && hasTag(v, model.TagCopyOf+old.UUID) && !others.disk(old.Disk.ID).has(isValid)
	})
	return c.deleteVolumes(ctx, append(all, originals...))
}
