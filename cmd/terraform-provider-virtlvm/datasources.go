package main

import (
	"cmp"
	"context"
	"fmt"

	"github.com/hashicorp/terraform-plugin-framework/datasource"
	"github.com/hashicorp/terraform-plugin-framework/datasource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"
)

// dataSource implements the interfaces of the framework for a data source whose attributes are the struct M.
type dataSource[M any] struct {
	name    string
	schema  schema.Schema
	read    func(context.Context, *cluster, *M) error
	cluster *cluster
}

func (s *dataSource[M]) Metadata(_ context.Context, req datasource.MetadataRequest, resp *datasource.MetadataResponse) {
	resp.TypeName = req.ProviderTypeName + "_" + s.name
}

func (s *dataSource[M]) Schema(_ context.Context, _ datasource.SchemaRequest, resp *datasource.SchemaResponse) {
	resp.Schema = s.schema
}

func (s *dataSource[M]) Configure(_ context.Context, req datasource.ConfigureRequest, _ *datasource.ConfigureResponse) {
	s.cluster, _ = req.ProviderData.(*cluster) // there is none during a validation
}

func (s *dataSource[M]) Read(ctx context.Context, req datasource.ReadRequest, resp *datasource.ReadResponse) {
	var m M
	resp.Diagnostics.Append(req.Config.Get(ctx, &m)...)
	if resp.Diagnostics.HasError() {
		return
	}
	if err := s.read(ctx, s.cluster, &m); err != nil {
		resp.Diagnostics.AddError("Cannot read the "+s.name, err.Error())
		return
	}
	resp.Diagnostics.Append(resp.State.Set(ctx, m)...)
}

func computedText(description string) schema.Attribute {
	return schema.StringAttribute{Computed: true, Description: description}
}

func computedFlag(description string) schema.Attribute {
	return schema.BoolAttribute{Computed: true, Description: description}
}

func computedList(description string) schema.Attribute {
	return schema.ListAttribute{ElementType: types.StringType, Computed: true, Description: description}
}

type guestData struct {
	Name        string               `tfsdk:"name"`
	ID          *string              `tfsdk:"id"`
	Host        *string              `tfsdk:"host"`
	Running     *bool                `tfsdk:"running"`
	CPUs        *int                 `tfsdk:"cpus"`
	Memory      types.String         `tfsdk:"memory"`
	Description *string              `tfsdk:"description"`
	Protect     *bool                `tfsdk:"protect"`
	Tags        []string             `tfsdk:"tags"`
	Addresses   []string             `tfsdk:"addresses"`
	Interfaces  []interfaceData      `tfsdk:"interfaces"`
	Disks       map[string]driveData `tfsdk:"disks"`
}

type interfaceData struct {
	Network string `tfsdk:"network"`
	MAC     string `tfsdk:"mac"`
}

type driveData struct {
	ID     string       `tfsdk:"id"`
	Volume string       `tfsdk:"volume"`
	Size   types.String `tfsdk:"size"`
}

func guestDataSchema() schema.Schema {
	return schema.Schema{Description: "An existing guest.", Attributes: map[string]schema.Attribute{
		"name":        schema.StringAttribute{Required: true, Description: "Its name or UUID."},
		"id":          computedText("Its UUID."),
		"host":        computedText("The host on which it runs or is defined."),
		"running":     computedFlag("It runs, or is being restarted."),
		"cpus":        schema.Int64Attribute{Computed: true, Description: "Number of virtual CPUs."},
		"memory":      computedText("Such as 2G."),
		"description": computedText("Its description."),
		"protect":     computedFlag("It is protected against deletion."),
		"tags":        computedList("All its tags."),
		"addresses":   computedList("Its IP addresses, IPv4 first."),
		"interfaces": schema.ListNestedAttribute{Computed: true, Description: "Its interfaces.", NestedObject: schema.NestedAttributeObject{
			Attributes: map[string]schema.Attribute{
				"network": computedText("A libvirt network or a bridge."),
				"mac":     computedText("Its MAC address."),
			},
		}},
		"disks": schema.MapNestedAttribute{Computed: true, Description: "Its disks, by target.", NestedObject: schema.NestedAttributeObject{
			Attributes: map[string]schema.Attribute{
				"id":     computedText("Its identity; empty unless it is a managed volume."),
				"volume": computedText("Its current volume as VG/NAME, or a path."),
				"size":   computedText("As the guest sees it."),
			},
		}},
	}}
}

func readGuestData(ctx context.Context, c *cluster, m *guestData) error {
	o, err := c.observe(ctx, m.Name)
	if err != nil {
		return cmp.Or(unlessGone(err), fmt.Errorf("guest %s does not exist; see 'virtlvm list'", m.Name))
	}
	*m = guestData{
		Name: m.Name, ID: &o.UUID, Host: &o.Host, Running: new(o.running()), CPUs: &o.settings.CPUs,
		Memory: sizeText(m.Memory, o.settings.Memory, 0), Description: &o.settings.Description, Protect: &o.settings.Protected,
		Tags: append([]string{}, o.settings.Tags...), Addresses: append([]string{}, o.ownAddresses()...),
		Interfaces: []interfaceData{}, Disks: map[string]driveData{},
	}
	for _, i := range o.settings.Interfaces {
		m.Interfaces = append(m.Interfaces, interfaceData{i.Network, i.MAC})
	}
	for _, d := range o.dataDrives() {
		m.Disks[d.Target] = driveData{d.Disk.ID, d.Source, sizeText(types.StringNull(), d.Size, 0)}
	}
	return nil
}

type volumeData struct {
	Name     string       `tfsdk:"name"`
	VG       string       `tfsdk:"vg"`
	ID       *string      `tfsdk:"id"`
	DiskID   *string      `tfsdk:"disk_id"`
	Owner    *string      `tfsdk:"owner"`
	Current  *string      `tfsdk:"current"`
	Size     types.String `tfsdk:"size"`
	Format   *string      `tfsdk:"format"`
	Thin     *bool        `tfsdk:"thin"`
	Template *bool        `tfsdk:"template"`
}

func volumeDataSchema() schema.Schema {
	return schema.Schema{Description: "An existing volume or template.", Attributes: map[string]schema.Attribute{
		"name":     schema.StringAttribute{Required: true, Validators: lvmName(), Description: "Its name, or the one before a restore."},
		"vg":       schema.StringAttribute{Required: true, Validators: lvmName(), Description: "Its volume group, or the one before a move."},
		"id":       computedText("VG/NAME, for the image or a disk of a guest."),
		"disk_id":  computedText("Its identity, which survives snapshots, moves and restores."),
		"owner":    computedText("The UUID of its guest, `none` for an independent disk, or empty."),
		"current":  computedText("The volume with its newest data, as VG/NAME."),
		"size":     computedText("As a guest sees it."),
		"format":   computedText("raw or qcow2."),
		"thin":     computedFlag("It grows on demand."),
		"template": computedFlag("No guest can write to it."),
	}}
}

func readVolumeData(ctx context.Context, c *cluster, m *volumeData) error {
	id := m.VG + "/" + m.Name
	name, err := c.resolve(ctx, id)
	if err != nil {
		return err
	}
	v, err := askAbout(ctx, c, name, host.Volume)
	if err != nil {
		return err
	}
	*m = volumeData{
		Name: m.Name, VG: m.VG, ID: &id, DiskID: &v.Disk.ID, Owner: &v.Disk.Owner, Current: &v.Name,
		Size: sizeText(m.Size, sizeOf(v), 0), Format: new(cmp.Or(v.Format, "raw")), Thin: &v.Thin, Template: &v.Template,
	}
	return nil
}
