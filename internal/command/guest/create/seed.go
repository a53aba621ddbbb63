package create

import (
	"context"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/imageimport"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/seed"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// planAddresses adds the addresses to a seed. cloud-init finds an interface by its MAC address, so that is not left to libvirt.
func (k guestCreate) planAddresses(ctx context.Context, d *provision.Draft, p *provision.SeedPlan, a api.Addressing) (err error) {
	var macs []string
	for n := range d.Domain.Devices.Interfaces {
		nic := &d.Domain.Devices.Interfaces[n]
		if nic.MAC == nil {
			nic.MAC = &libvirtxml.DomainInterfaceMAC{Address: domainedit.NumberedMAC(d.UUID, n)}
		}
		macs = append(macs, nic.MAC.Address)
	}
	p.Addresses, err = k.PlanAddresses(ctx, a, macs)
	d.Note += command.Continuation(p.Note())
	return err
}

// addSeed adds the seed as an ordinary raw disk, so that migrations, backups, moves and deletion include it.
func (k guestCreate) addSeed(ctx context.Context, d *provision.Draft, p *provision.SeedPlan) error {
	bus := d.Domain.Devices.Disks[0].Target.Bus // that of the system disk
	target := d.FreeTarget(bus)
	extent, _, err := k.Engine.ExtentSize(ctx, d.VG)
	size := copyplan.RoundUp(seed.Size, extent)
	volume := imageimport.Plan{
		ImportArgs: api.ImportArgs{Volume: k.Destinations().NewDiskName(ctx, d.VG, d.Name, target), ToFormat: storage.Raw},
		Size:       size, Need: size,
	}
	provision.MarkSeed(d.AddDisk(provision.Disk{Target: target, Plan: volume, Seed: p}, bus))
	return err
}
