package main

import (
	"context"
	"errors"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework-timeouts/resource/timeouts"
	"github.com/hashicorp/terraform-plugin-framework-validators/listvalidator"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/hashicorp/terraform-plugin-framework/types/basetypes"

	"virtlvm/internal/api"
)

// guest is virtlvm_guest. It has no host and no current volumes, so that migrations, restarts, snapshots and moves change nothing in it.
type guest struct {
	ID   types.String `tfsdk:"id"`
	Name types.String `tfsdk:"name"`

	Image     types.String `tfsdk:"image"`
	Linked    types.Bool   `tfsdk:"linked"`
	CDROM     types.String `tfsdk:"cdrom"`
	PXE       types.Bool   `tfsdk:"pxe"`
	OS        types.String `tfsdk:"os"`
	Machine   types.String `tfsdk:"machine"`
	UEFI      types.Bool   `tfsdk:"uefi"`
	TPM       types.Bool   `tfsdk:"tpm"`
	CloudInit types.Object `tfsdk:"cloud_init"`

	CloudInitUpdate types.String `tfsdk:"cloud_init_update"`

	CPUs        types.Int64  `tfsdk:"cpus"`
	Memory      types.String `tfsdk:"memory"`
	MaxCPUs     types.Int64  `tfsdk:"max_cpus"`
	MaxMemory   types.String `tfsdk:"max_memory"`
	CPUWeight   types.Int64  `tfsdk:"cpu_weight"`
	DiskLimit   types.String `tfsdk:"disk_limit"`
	CPU         types.String `tfsdk:"cpu"`
	Description types.String `tfsdk:"description"`
	Tags        types.Set    `tfsdk:"tags"`
	Protect     types.Bool   `tfsdk:"protect"`
	HA          types.Object `tfsdk:"ha"`
	Placement   types.Object `tfsdk:"placement"`
	Interfaces  types.List   `tfsdk:"interfaces"`

	VG         types.String `tfsdk:"vg"`
	DiskSize   types.String `tfsdk:"disk_size"`
	DiskTarget types.String `tfsdk:"disk_target"`
	DiskLV     types.String `tfsdk:"disk_lv"`
	DiskID     types.String `tfsdk:"disk_id"`
	Disks      types.Map    `tfsdk:"disks"`

	Running        types.Bool  `tfsdk:"running"`
	AllowReboot    types.Bool  `tfsdk:"allow_reboot"`
	AddressTimeout types.Int64 `tfsdk:"address_timeout"`
	Addresses      types.List  `tfsdk:"addresses"`

	Timeouts timeouts.Value `tfsdk:"timeouts"`
}

type cloudInit struct {
	SSHKeys       types.List   `tfsdk:"ssh_keys"`
	UserData      types.String `tfsdk:"user_data"`
	NetworkConfig types.String `tfsdk:"network_config"`
}

type restartPolicy struct {
	Priority    types.Int64  `tfsdk:"priority"`
	Hosts       types.Set    `tfsdk:"hosts"`
	MaxRestarts types.Int64  `tfsdk:"max_restarts"`
	Apart       types.String `tfsdk:"apart"`
	Delay       types.Int64  `tfsdk:"delay"`
}

// fields returns those of an object, which are all null if it is null or unknown.
func fields[S any](v types.Object) (s S) {
	if !known(v) {
		return s
	}
	problems := v.As(context.Background(), &s, basetypes.ObjectAsOptions{})
	return must(s, problems)
}

type guests struct{}

const defaultAddressTimeout = 120

func (guests) schema() schema.Schema {
	const replaces = " A change replaces the guest."
	return schema.Schema{Description: "A guest.", Attributes: map[string]schema.Attribute{
		"id":   schema.StringAttribute{Computed: true, Description: "Its UUID."},
		"name": schema.StringAttribute{Required: true, Description: "A change renames the guest, which must be stopped for that."},

		"image":   schema.StringAttribute{Optional: true, Description: "A template as VG/NAME, or the path of an image on the hosts." + replaces},
		"linked":  schema.BoolAttribute{Optional: true, Description: "Use the template as a backing image." + replaces},
		"cdrom":   schema.StringAttribute{Optional: true, Description: "Its CD medium, like image. A change swaps it; `\"\"` ejects it."},
		"pxe":     schema.BoolAttribute{Optional: true, Description: "Boot from the network while the disk is not bootable." + replaces},
		"os":      schema.StringAttribute{Optional: true, Validators: oneOf("linux", "windows"), Description: "linux or windows." + replaces},
		"machine": schema.StringAttribute{Optional: true, Description: "q35, pc, or one of their versions." + replaces},
		"uefi":    schema.BoolAttribute{Optional: true, Description: "Boot with UEFI." + replaces},
		"tpm":     schema.BoolAttribute{Optional: true, Description: "Add a TPM." + replaces},
		"cloud_init": schema.SingleNestedAttribute{Optional: true, Description: "Its seed.", Attributes: map[string]schema.Attribute{
			"ssh_keys": schema.ListAttribute{
				ElementType: types.StringType, Optional: true, Description: "Public keys.",
				Validators: []validator.List{listvalidator.NoNullValues(), listvalidator.ValueStringsAre(check(checkPublicKey))},
			},
			"user_data":      schema.StringAttribute{Optional: true, Sensitive: true, Description: "The content of user-data."},
			"network_config": schema.StringAttribute{Optional: true, Sensitive: true, Description: "The content of network-config."},
		}},
		"cloud_init_update": schema.StringAttribute{
			Optional: true, Validators: oneOf("replace", inPlace),
			Description: "What a change of cloud_init does: `replace` the guest with its disks, the default, or rewrite the seed `in_place`.",
		},

		"cpus": schema.Int64Attribute{
			Optional: true, Computed: true, Validators: between(1, 4096), Description: "Number of virtual CPUs.",
		},
		"memory":      sizeAttribute("Such as 2G."),
		"max_cpus":    maxCPUsAttribute(),
		"max_memory":  maxMemoryAttribute(),
		"cpu_weight":  cpuWeightAttribute(),
		"disk_limit":  diskLimitAttribute(),
		"cpu":         schema.StringAttribute{Optional: true, Description: "The CPU model, as for guest set --cpu."},
		"description": schema.StringAttribute{Optional: true, Validators: checked(api.CheckDescription), Description: "Any text."},
		"tags":        setAttribute("All its tags.", check(checkTag)),
		"protect":     flagAttribute(false, "Refuse the deletion of the guest and its disks."),
		"ha":          haAttribute(),
		"placement":   placementAttribute(),
		"interfaces":  interfacesAttribute(),

		"vg": schema.StringAttribute{
			Optional: true, Validators: lvmName(), Description: "The volume group of its disks. A change moves them.",
		},
		"disk_size":   sizeAttribute("The size of the system disk, which can only grow."),
		"disk_target": schema.StringAttribute{Computed: true, Description: "The target of the system disk."},
		"disk_lv":     schema.StringAttribute{Computed: true, Description: "The name of the volume with which the system disk began."},
		"disk_id":     schema.StringAttribute{Computed: true, Description: "The identity of the system disk."},
		"disks":       disksAttribute(),

		"running":         flagAttribute(true, "Start the guest, or shut it down."),
		"allow_reboot":    flagAttribute(false, "Reboot the guest if a change needs that."),
		"address_timeout": numberAttribute(defaultAddressTimeout, 0, 3600, "Seconds to wait for an address after a start."),
		"addresses": schema.ListAttribute{
			ElementType: types.StringType, Computed: true, Description: "Its last known IP addresses, IPv4 first.",
		},
	}}
}

func haAttribute() schema.SingleNestedAttribute {
	const most = 1 << 20
	return schema.SingleNestedAttribute{
		Optional: true, Description: "Enables automatic restart, as ha enable.",
		Attributes: map[string]schema.Attribute{
			"priority":     numberAttribute(0, -most, most, "Higher priorities restart first."),
			"hosts":        setAttribute("The hosts that may restart it; by default all.", check(api.CheckHostName)),
			"max_restarts": numberAttribute(5, 1, most, "Restarts without ten minutes of uptime in between."),
			"apart":        groupAttribute("Its keep-apart group."),
			"delay":        numberAttribute(0, 0, 3600, "Seconds from its start to that of lower priorities."),
		},
	}
}

// checkPublicKey keeps a private key out of the journal.
func checkPublicKey(key string) error {
	if !strings.Contains(key, "AAAA") || strings.Contains(key, "PRIVATE KEY") {
		return errors.New("specify a public key in the format of OpenSSH")
	}
	return nil
}

// createArgs returns what guest.create can set. It leaves out what is unknown.
func (m guest) createArgs() api.GuestCreateArgs {
	seed := m.seed()
	a := api.GuestCreateArgs{
		Name: m.Name.ValueString(), Image: m.Image.ValueString(), Linked: m.Linked.ValueBool(), CDROM: m.CDROM.ValueString(),
		PXE: m.PXE.ValueBool(), OS: m.OS.ValueString(), Machine: m.Machine.ValueString(), UEFI: m.UEFI.ValueBool(), TPM: m.TPM.ValueBool(),
		Size: bytesOf(m.DiskSize), Memory: bytesOf(m.Memory), CPUs: intOf(m.CPUs), CPU: strings.TrimPrefix(m.CPU.ValueString(), "best"),
		MaxCPUs: intOf(m.MaxCPUs), MaxMemory: bytesOf(m.MaxMemory),
		LimitChange: limitChange(guest{}, m, api.GuestSettings{}),
		VG:          m.VG.ValueString(), Tags: elements[string](m.Tags),
		SSHKeys: *seed.SSHKeys, UserData: *seed.UserData, NetworkConfig: *seed.NetworkConfig,
	}
	for _, i := range elements[nic](m.Interfaces) {
		if known(i.Network) {
			a.Networks = append(a.Networks, i.option(false))
		}
	}
	if !m.Interfaces.IsNull() && len(a.Networks) == 0 {
		a.Networks = []string{"none"}
	}
	return a
}

func (m guest) haArgs(name string) api.HAArgs {
	p := fields[restartPolicy](m.HA)
	args := api.HAArgs{
		Guest: name, Priority: new(intOf(p.Priority)), Hosts: new(append([]string{}, api.SortedSet(elements[string](p.Hosts))...)),
		MaxRestarts: new(intOf(p.MaxRestarts)), Apart: new(p.Apart.ValueString()), Delay: new(p.Delay.ValueInt64()),
	}
	if !m.Placement.IsNull() {
		args.Hosts = nil
		args.Apart = nil
	}
	return args
}
