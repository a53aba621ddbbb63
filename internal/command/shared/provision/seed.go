package provision

import (
	"bytes"
	"cmp"
	"context"
	"strings"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/config/parse"
	"virtlvm/internal/disk/seed"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// SeedPlan is the part of a cloud-init seed that may be stored. The rest is confidential.
type SeedPlan struct {
	SSHKeys       []string    `json:"ssh_keys,omitempty"`
	UserData      bool        `json:"user_data,omitempty"`
	NetworkConfig bool        `json:"network_config,omitempty"`
	Addresses     AddressPlan `json:"addresses,omitzero"`
}

// PlanSeed validates the cloud-init arguments, and returns nil if there are none. The caller adds the result of PlanAddresses.
func PlanSeed(ctx context.Context, keys []string, userData, networkConfig string, addresses api.Addressing) (*SeedPlan, error) {
	p := &SeedPlan{SSHKeys: keys, UserData: userData != "", NetworkConfig: networkConfig != ""}
	hasFiles := len(keys) > 0 || p.UserData || p.NetworkConfig
	if !hasFiles && !addresses.SetsAddresses() {
		return nil, nil //nolint:nilnil // no seed
	}
	if p.NetworkConfig && addresses.SetsAddresses() {
		return nil, refuse.BadRequest("--network-config cannot be combined with --ip, --gateway or --dns; put the addresses into the file")
	}
	if _, _, err := parse.Addressing(addresses); err != nil {
		return nil, refuse.BadRequest("%v", err)
	}
	c, err := p.Over(ctx, seed.Content{})
	if err != nil {
		return nil, err
	}
	if err := c.Check(); err != nil {
		return nil, refuse.BadRequest("%v", err)
	}
	return p, nil
}

// Over returns a seed with the parts that the plan replaces. It fails if the confidential arguments are not available.
func (p *SeedPlan) Over(ctx context.Context, c seed.Content) (seed.Content, error) {
	userData, _ := command.Confidential(ctx, api.ArgUserData)
	networkConfig, _ := command.Confidential(ctx, api.ArgNetworkConfig)
	if (p.UserData && userData == "") || (p.NetworkConfig && networkConfig == "") {
		return c, refuse.BadRequest("the user-data or network-config is not a string, " +
			"or was lost in an interruption because it is not journalled; repeat the command")
	}
	if len(p.SSHKeys) > 0 {
		c.SSHKeys = p.SSHKeys
	}
	c.UserData = cmp.Or(userData, c.UserData)
	c.NetworkConfig = cmp.Or(networkConfig, p.Addresses.NetworkConfig, c.NetworkConfig)
	return c, nil
}

// Note names the addresses in the result of a command. The plan may be nil.
func (p *SeedPlan) Note() api.Text {
	if p == nil || p.Addresses.Summary == "" {
		return api.Text{}
	}
	return api.Textf("cloud-init gives it %s", p.Addresses.Summary)
}

// Explain adds the addresses to a description. The plan may be nil.
func (p *SeedPlan) Explain(d *command.Description, guest command.Object) {
	if p != nil {
		d.Change(guest, "addresses", "", p.Addresses.Summary)
	}
}

// MarkSeed makes a drive that of a seed.
func MarkSeed(x *libvirtxml.DomainDisk) {
	x.Serial = seed.Serial
	x.Snapshot = "no"
	x.Driver.Discard = "ignore"
}

// WithSeedDrive adds a seed on a volume to a definition.
func WithSeedDrive(definition []byte, target, bus, volume string) ([]byte, error) {
	x := newDrive(target, bus, volume, storage.Raw)
	MarkSeed(&x)
	element, err := x.Marshal()
	if err != nil {
		return nil, err
	}
	definition, err = domainedit.WithDrives(definition, map[string]string{target: element}, false)
	if err != nil {
		return nil, refuse.Unsupported("cannot add a cloud-init seed: %v", err)
	}
	definition, _, err = domainedit.Tuned(definition, domainedit.Tuning{Caches: map[string]int64{target: 0}})
	return definition, err
}

// ReadSeed reads the seed on a raw volume, without a lock.
func (k Base) ReadSeed(ctx context.Context, volume string) (seed.Content, error) {
	vg, lv, _ := strings.Cut(volume, "/")
	image, err := k.Engine.Readers(ctx, k.Resolver.Root, vg)(lv)(storage.Range{Length: seed.Size})
	if err != nil {
		return seed.Content{}, err
	}
	return seed.Parse(image)
}

// UpdateObstacle says why a guest that has booted before would ignore new keys or addresses in its seed, or returns "".
func UpdateObstacle(content seed.Content, definition []byte) string {
	switch {
	case content.DisablesVendorData():
		return "its user-data turns vendor data off"
	case bytes.Contains(definition, []byte("<hyperv")):
		return "it is defined for Windows, whose Cloudbase-Init reads them once per instance"
	}
	return ""
}

func (k Base) writeSeed(ctx context.Context, p Plan, d Disk, out dest.Dest) error {
	c, err := d.Seed.Over(ctx, seed.Content{Identity: seed.Identity{UUID: p.UUID, Name: p.Name}})
	if err != nil {
		return err
	}
	to, err := out.Create(ctx, dest.Spec{Size: d.Need})
	if err != nil {
		return err
	}
	return seed.Write(ctx, k.Resolver.Root+to.Path(), c)
}
