package clone

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// This file plans the options that a clone has in common with guest.create.

func (k guestClone) provision() provision.Base { return provision.Base{Deps: k.Deps} }

func (p plan) followUp() provision.FollowUp {
	return provision.FollowUp{Guest: p.Name, HA: p.HA, Start: p.Start}
}

// planOptions needs the planned disks.
func (k guestClone) planOptions(ctx context.Context, p *plan, src source) error {
	if err := k.checkRestart(ctx, *p); err != nil {
		return err
	}
	if err := k.planOnHosts(ctx, p, src); err != nil {
		return err
	}
	if !p.SetsAddresses() {
		return nil
	}

	interfaces, err := p.interfaces(src)
	if err != nil {
		return err
	}
	var macs []string
	for _, i := range interfaces {
		macs = append(macs, i.MAC)
	}
	p.Seed.Addresses, err = k.provision().PlanAddresses(ctx, p.Addressing, macs)
	return err
}

func (k guestClone) checkRestart(ctx context.Context, p plan) error {
	if !p.HA {
		return nil
	}
	obstacle, err := k.newGuest(p).Obstacle(ctx, p.newVolumes())
	if err != nil {
		return err
	}
	if obstacle != "" {
		return refuse.Unsupported("automatic restart requires a registered guest, and %s cannot be one, because %s; omit --ha",
			p.Name, obstacle)
	}
	return k.provision().CheckRestart(ctx, managedlv.VGOf(p.Disks[0].To))
}

// planOnHosts plans the options that depend on what the hosts offer.
func (k guestClone) planOnHosts(ctx context.Context, p *plan, src source) error {
	if len(p.Networks) == 0 && !p.Start {
		return nil
	}
	live, down, err := k.Engine.Membership(ctx)
	if err != nil {
		return err
	}
	cluster, err := k.provision().Survey(ctx, live, down)
	if err != nil {
		return err
	}
	if p.Start {
		if err := k.provision().CheckMemory(ctx, cluster, p.Name, p.UUID, src.Memory); err != nil {
			return err
		}
	}
	if len(p.Networks) == 0 {
		return nil
	}

	api.WarnAll(ctx, api.WarnPlacement, cluster.Warnings)
	return k.planInterfaces(ctx, p, src, cluster)
}

// planInterfaces gives the clone one interface for each --network. Those of the source keep their order, model and PCI address,
// from which the guest derives their names.
func (k guestClone) planInterfaces(ctx context.Context, p *plan, src source, cluster provision.Cluster) error {
	present, err := p.interfaces(src)
	if err != nil {
		return err
	}
	networks := p.Networks
	if networks[0] == provision.NoNetwork {
		networks = nil
	}

	var requested []domainedit.Interface
	for n, text := range networks {
		from := api.GuestInterface{Model: "virtio"}
		if len(present) > 0 {
			from.Model = present[min(n, len(present)-1)].Model
		}
		mac := domainedit.NumberedMAC(p.UUID, n)
		if n < len(present) {
			from.Network = present[n].Network
			mac = present[n].MAC
		}
		i, err := cluster.ResolveInterface(from, text)
		if err != nil {
			return err
		}
		requested = append(requested, i)

		i.Was = mac
		if i.MAC == "" {
			i.MAC = mac
		}
		p.Interfaces = append(p.Interfaces, i)
	}
	for _, surplus := range present[min(len(networks), len(present)):] {
		p.Interfaces = append(p.Interfaces, domainedit.Interface{GuestInterface: api.GuestInterface{MAC: surplus.MAC}, Remove: true})
	}
	return k.provision().CheckInterfaces(ctx, cluster, p.UUID, requested)
}

// interfaces returns those that the clone has by the plan so far.
func (p plan) interfaces(src source) ([]api.GuestInterface, error) {
	doc, err := p.definition(src)
	if err != nil {
		return nil, err
	}
	settings, err := domainedit.Settings(doc)
	return settings.Interfaces, err
}
