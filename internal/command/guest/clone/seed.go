package clone

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/newvolumes"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/seed"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// planNewSeed adds a seed if the arguments need one, and the source has none.
func (k guestClone) planNewSeed(ctx context.Context, p *plan, src *domain.Domain) error {
	if p.Seed == nil || slices.ContainsFunc(p.Disks, func(d disk) bool { return d.Reseed }) {
		return nil
	}
	if i := slices.IndexFunc(src.Disks, func(d domain.Disk) bool { return d.Serial == seed.Serial }); i >= 0 {
		return refuse.Unsupported("the seed of guest %s is not a writable volume, so its clone cannot get another content; first run %s",
			src.Name, api.Advise("virtlvm guest detach %s %s", src.Name, src.Disks[i].Target))
	}
	first := slices.IndexFunc(src.Drives, func(d domain.Drive) bool { return d.Device == "disk" })
	if first < 0 || len(p.Disks) == 0 {
		return refuse.BadRequest("guest %s has no writable disk, so cloud-init has nothing to configure; omit its options", src.Name)
	}

	d := disk{Seed: true, Reseed: true, Bus: src.Drives[first].Bus, Virtual: seed.Size, Need: seed.Size}
	d.Target = domainedit.FreeTarget(d.Bus, func(target string) bool {
		return slices.ContainsFunc(src.Drives, func(other domain.Drive) bool { return other.Target == target })
	})
	d.To = k.Destinations().NewDiskName(ctx, managedlv.VGOf(p.Disks[0].To), p.Name, d.Target)
	d.Format = storage.Raw
	p.Disks = append(p.Disks, d)
	return nil
}

// writeChangedSeed writes the seed of the source, if it has one, with the parts that the arguments replace.
func (k guestClone) writeChangedSeed(ctx context.Context, p plan, d disk) (err error) {
	var content seed.Content
	if !d.isNewSeed() {
		content, err = k.readSeed(ctx, d.From)
		if err != nil {
			return err
		}
	}
	content, err = p.Seed.Over(ctx, content)
	if err != nil {
		return err
	}
	return seed.Write(ctx, k.Resolver.Root+managedlv.Device(d.To), content)
}

// reidentify gives the copy of a cloud-init seed the clone's instance ID and host name, so that cloud-init treats the
// clone as a new machine.
func (k guestClone) reidentify(ctx context.Context, p plan, d disk) (notes newvolumes.Notes, err error) {
	device := k.Resolver.Root + managedlv.Device(d.To)
	if d.Reseed && p.Seed == nil {
		content, err := k.readSeed(ctx, d.From)
		if err != nil {
			return nil, err
		}
		if err := seed.Write(ctx, device, content); err != nil {
			return nil, err
		}
	}
	var hadAddresses bool
	if !p.SetsAddresses() && p.NetworkConfig == "" {
		hadAddresses, err = seed.DropAddresses(ctx, device)
		if err != nil {
			return nil, err
		}
	}
	found, err := seed.Reidentify(ctx, device, seed.Identity{UUID: p.UUID, Name: p.Name})
	if !found {
		api.Warn(ctx, api.WarnOther, "", "%s no longer contains the cloud-init seed, so the clone keeps the instance ID of %s",
			d.Target, p.Guest)
		return nil, err
	}

	const renewed = "cloud-init gets a new instance ID and host name"
	switch {
	case d.isNewSeed():
	case hadAddresses:
		notes.Add(renewed)
		notes.Add("it uses DHCP in place of the addresses of %s", p.Guest)
	case p.Seed != nil:
		notes.Add(renewed)
	default:
		notes.Add(renewed + ", with the same user-data and network configuration")
	}
	return notes, nil
}

// readSeed reads a seed without a lock.
func (k guestClone) readSeed(ctx context.Context, volume string) (seed.Content, error) {
	content, err := k.provision().ReadSeed(ctx, volume)
	if err != nil {
		return content, refuse.BadRequest("cannot read the cloud-init seed %s: %v; replace or detach it", volume, err)
	}
	return content, nil
}
