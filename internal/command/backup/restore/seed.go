package restore

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/newvolumes"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/seed"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// seedPlan adapts the cloud-init seed of a guest that is restored under another name, and so has other MAC addresses. The seed keeps
// its instance ID: with another one, the user-data could format the restored disks.
type seedPlan struct {
	Volume string `json:"volume"`
	// Addresses is the result of --ip. Without it, the guest uses DHCP.
	Addresses provision.AddressPlan `json:"addresses,omitzero"`
}

func (k restorer) provision() provision.Base { return provision.Base{Deps: k.Deps} }

// planSeed needs the planned disks.
func (k restorer) planSeed(ctx context.Context, a api.BackupRestoreArgs, p *plan, restored guest) error {
	if !p.New {
		return nil
	}
	volume := p.seedVolume(restored.dom)
	if volume == "" && a.SetsAddresses() {
		return refuse.Unsupported("backup %s has no unencrypted cloud-init seed that could pass an address to the guest; omit --ip", p.Backup)
	}
	if volume == "" {
		return nil
	}
	p.Seed = &seedPlan{Volume: volume}
	if !a.SetsAddresses() {
		return nil
	}

	macs, err := provision.MACsOf(restored.xml)
	if err != nil {
		return err
	}
	p.Seed.Addresses, err = k.provision().PlanAddresses(ctx, a.Addressing, macs)
	return err
}

// notes tells a plan the addresses from --ip. The receiver may be nil.
func (s *seedPlan) notes() []string {
	if s == nil || s.Addresses.Summary == "" {
		return nil
	}
	return []string{"cloud-init gives it " + s.Addresses.Summary}
}

// seedVolume returns the new volume of a seed that can be written, or "".
func (p plan) seedVolume(dom *domain.Domain) string {
	for _, d := range p.Disks {
		isSeed := func(at domain.Disk) bool { return at.Target == d.Target && at.Serial == seed.Serial }
		if d.Format == storage.Raw && d.Encryption == (api.Encryption{}) && slices.ContainsFunc(dom.Disks, isSeed) {
			return d.To
		}
	}
	return ""
}

// readdress writes the planned addresses to the restored seed, and returns a note for the result. The guest also renders its
// network configuration anew if it has always used DHCP, because that names the MAC addresses of the original too.
func (k restorer) readdress(ctx context.Context, p plan) (notes newvolumes.Notes, _ error) {
	if p.Seed == nil {
		return nil, nil
	}
	g, err := k.readGuest(ctx, p)
	if err != nil {
		return nil, err
	}
	content, err := k.provision().ReadSeed(ctx, p.Seed.Volume)
	if err != nil { // the disks are worth more
		api.Warn(ctx, api.WarnOther, "", "guest %s keeps the network configuration of the original, because its seed %s cannot be read: %v",
			p.Name, p.Seed.Volume, err)
		return nil, nil
	}
	hasOwnConfig := content.NetworkConfig != "" && len(content.Addresses()) == 0
	if hasOwnConfig && p.Seed.Addresses.NetworkConfig == "" {
		notes.Add("cloud-init keeps the network-config of the original")
		return notes, nil
	}

	content.NetworkConfig = p.Seed.Addresses.NetworkConfig
	content.Revisions.Network = p.UUID
	if err := seed.Write(ctx, k.Resolver.Root+managedlv.Device(p.Seed.Volume), content); err != nil {
		return nil, err
	}
	if obstacle := provision.UpdateObstacle(content, g.xml); obstacle != "" {
		api.Warn(ctx, api.WarnOther, "", "guest %s ignores the new addresses in its seed if it has booted before, because %s; "+
			"change them inside the guest", p.Name, obstacle)
		return nil, nil
	}
	if p.Seed.Addresses.Summary == "" {
		notes.Add("cloud-init configures it for DHCP")
		return notes, nil
	}
	notes.Add("cloud-init gives it %s", p.Seed.Addresses.Summary)
	return notes, nil
}
