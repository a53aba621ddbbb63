package snapshot

import (
	"context"
	"slices"
	"uuid"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/disk/seed"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// replacedMACs returns, by its present MAC address, the one that an interface gets back from the definition of a snapshot.
func (k reversion) replacedMACs(guest *subject, reverted string) (map[string]string, error) {
	definition, err := k.Local().Document(guest.Guest)
	if err != nil {
		return nil, err
	}
	before, err := provision.MACsOf(definition)
	if err != nil {
		return nil, err
	}
	after, err := provision.MACsOf([]byte(reverted))
	if err != nil {
		return nil, err
	}

	replaced := map[string]string{}
	for i := range min(len(before), len(after)) {
		if !slices.Contains(after, before[i]) && !slices.Contains(before, after[i]) {
			replaced[before[i]] = after[i]
		}
	}
	return replaced, nil
}

// updateSeed keeps the addresses in the cloud-init seed, which no snapshot contains, with the interfaces of a reverted guest.
func (k reversion) updateSeed(ctx context.Context, guest *subject, reverted string, replaced map[string]string) error {
	if len(replaced) == 0 {
		return nil
	}
	dom, err := domain.Parse([]byte(reverted))
	if err != nil {
		return err
	}
	isRawSeed := func(d domain.Disk) bool {
		return d.Serial == seed.Serial && guestdisk.FormatOf(d.Source) == storage.Raw && d.Source.Encryption == nil
	}
	index := slices.IndexFunc(dom.Disks, isRawSeed)
	if index < 0 {
		return nil
	}
	volume, managed, err := k.GuestDisks().VolumeOf(ctx, dom, dom.Disks[index])
	if err != nil || !managed {
		return err
	}
	if _, err := k.Engine.Acquire(ctx, guest.work, volume.Name(), model.RoleWritable); err != nil {
		return err
	}

	before, err := provision.Base{Deps: k.Deps}.ReadSeed(ctx, volume.Name())
	if err != nil {
		return err
	}
	cards, differs := seed.Follow(before.Addresses(), replaced)
	if !differs {
		return nil
	}
	after := before
	after.NetworkConfig, err = seed.NetworkConfig(cards)
	if err != nil {
		return err
	}
	return seed.Write(ctx, k.Resolver.Root+managedlv.Device(volume.Name()), after.Revised(before, uuid.NewV4().String()))
}
