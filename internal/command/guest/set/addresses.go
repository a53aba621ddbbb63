package set

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/config/parse"
	"virtlvm/internal/disk/seed"
	"virtlvm/internal/disk/storage"
)

// changedMACs returns the new MAC address of each interface that gets one, by its previous one. That of a removed interface is "".
func (p setPlan) changedMACs() map[string]string {
	changed := map[string]string{}
	if p.Edit == nil {
		return changed
	}
	for _, nic := range p.Edit.Interfaces {
		switch {
		case nic.Remove:
			changed[nic.MAC] = ""
		case nic.Was != "" && nic.Was != nic.MAC:
			changed[nic.Was] = nic.MAC
		case changed[nic.MAC] == "": // it may have been removed, and added again
			delete(changed, nic.MAC)
		}
	}
	return changed
}

// planAddresses returns the addresses that a seed gets from the arguments and from changed interfaces, or nil if neither concerns them.
func (k guestSet) planAddresses(
	ctx context.Context, plan setPlan, definition []byte, before seed.Content, change api.SeedChange,
) (*provision.AddressPlan, error) {
	setsAddresses := change.AddressChange != api.AddressChange{}
	if setsAddresses && change.NetworkConfig != nil {
		return nil, refuse.BadRequest("--network-config cannot be combined with --ip, --gateway or --dns; put the addresses into the file")
	}
	if change.NetworkConfig != nil {
		return nil, nil //nolint:nilnil // the file replaces them
	}
	if plan.Edit != nil {
		definition = plan.after
	}
	macs, err := provision.MACsOf(definition)
	if err != nil {
		return nil, err
	}

	cards, hasFollowed := seed.Follow(before.Addresses(), plan.changedMACs())
	if setsAddresses {
		wanted, err := changedAddressing(ctx, provision.AddressingOf(cards...), change.AddressChange)
		if err != nil {
			return nil, err
		}
		addresses, err := k.PlanAddresses(ctx, wanted, macs)
		return &addresses, err
	}
	if !hasFollowed {
		warnOfPreviousMACs(ctx, plan, before)
		return nil, nil //nolint:nilnil // no change
	}
	config, err := seed.NetworkConfig(cards)
	return &provision.AddressPlan{NetworkConfig: config, Summary: cmp.Or(provision.AddressingOf(cards...).Summary(), "DHCP")}, err
}

// warnOfPreviousMACs concerns a network-config of the user's, which is not edited.
func warnOfPreviousMACs(ctx context.Context, plan setPlan, content seed.Content) {
	if len(content.Addresses()) > 0 {
		return
	}
	for mac := range plan.changedMACs() {
		if strings.Contains(strings.ToLower(content.NetworkConfig), mac) {
			api.Warn(ctx, api.WarnOther, "", "the network-config of guest %s names the MAC address %s, which it loses; "+
				"replace it with --network-config or --ip", plan.Guest, mac)
		}
	}
}

// changedAddressing completes a change with the present values that still apply.
func changedAddressing(ctx context.Context, present api.Addressing, change api.AddressChange) (api.Addressing, error) {
	wanted := present
	if change.IPs != nil {
		if len(*change.IPs) == 0 {
			return wanted, refuse.BadRequest("--ip must not be empty; specify an address such as 192.0.2.10/24, or %s", parse.DHCP)
		}
		wanted.IPs = *change.IPs
	}
	if len(wanted.IPs) == 0 {
		return wanted, refuse.BadRequest("--gateway and --dns require --ip, because its seed has no addresses from that option")
	}
	subnets, _, err := parse.Addressing(api.Addressing{IPs: wanted.IPs})
	if err != nil {
		return wanted, refuse.BadRequest("%v", err)
	}

	changesToDHCP := slices.ContainsFunc(subnets, parse.Subnet.IsDHCP) && !slices.Contains(present.IPs, parse.DHCP)
	if change.DNS != nil {
		wanted.DNS = *change.DNS
	} else if changesToDHCP {
		wanted.DNS = nil
	}
	if change.Gateways != nil {
		wanted.Gateways = *change.Gateways
		return wanted, nil
	}

	wanted.Gateways = nil
	for _, gateway := range present.Gateways {
		if isReachable(wanted.IPs, gateway) {
			wanted.Gateways = append(wanted.Gateways, gateway)
		} else if !changesToDHCP {
			api.Warn(ctx, api.WarnOther, "", "the new addresses cannot reach the gateway %s, so it is removed; specify one with --gateway", gateway)
		}
	}
	return wanted, nil
}

func isReachable(addresses []string, gateway string) bool {
	_, _, err := parse.Addressing(api.Addressing{IPs: addresses, Gateways: []string{gateway}})
	return err == nil
}

// seedAddresses returns the addresses from --ip in the seed of a guest that this host defines.
func (k guestSet) seedAddresses(ctx context.Context, query api.GuestQuery) (all []api.SeedAddresses, _ error) {
	dom, err := k.Local().Definition(query.Name, query.UUID)
	if err != nil || dom == nil {
		return nil, err
	}
	index := slices.IndexFunc(dom.Disks, isSeed)
	if index < 0 || guestdisk.FormatOf(dom.Disks[index].Source) != storage.Raw {
		return nil, nil
	}
	volume, managed, err := k.GuestDisks().VolumeOf(ctx, dom, dom.Disks[index])
	if err != nil || !managed {
		return nil, err
	}
	content, err := k.ReadSeed(ctx, volume.Name())
	if err != nil {
		return nil, err
	}
	for _, card := range content.Addresses() {
		all = append(all, api.SeedAddresses{MAC: card.MAC, Addressing: provision.AddressingOf(card)})
	}
	return all, nil
}
