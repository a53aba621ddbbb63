package rpc

import (
	"context"
	"net/netip"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
)

// Addresses returns the IP addresses of a running guest from the first source that has any: its agent, the DHCP leases of
// libvirt's networks, or the ARP table of this host. Loopback and link-local addresses are omitted.
func (v *Virt) Addresses(ctx context.Context, uuid string) ([]api.GuestAddress, error) {
	return ask(ctx, v, "query the addresses of the guest", uuid, writeSockets, func(l *libvirt.Libvirt, dom libvirt.Domain) (all []api.GuestAddress, _ error) {
		live, err := l.DomainGetXMLDesc(dom, 0)
		if err != nil {
			return nil, err
		}
		for _, source := range []struct {
			name string
			id   libvirt.DomainInterfaceAddressesSource
		}{{"agent", libvirt.DomainInterfaceAddressesSrcAgent}, {"lease", libvirt.DomainInterfaceAddressesSrcLease}, {"arp", libvirt.DomainInterfaceAddressesSrcArp}} {
			if source.id == libvirt.DomainInterfaceAddressesSrcAgent && !domain.HasAgent([]byte(live)) {
				continue // libvirt would log an error
			}
			interfaces, _ := l.DomainInterfaceAddresses(dom, uint32(source.id), 0) //nolint:errcheck,gosec // a source that fails knows nothing
			if all = addresses(source.name, interfaces); len(all) > 0 {
				break
			}
		}
		return all, nil
	})
}

// addresses parses each address, because the guest controls what its agent reports.
func addresses(source string, interfaces []libvirt.DomainInterface) (all []api.GuestAddress) {
	for _, nic := range interfaces {
		for _, a := range nic.Addrs {
			ip, err := netip.ParseAddr(a.Addr)
			if err != nil || !ip.IsGlobalUnicast() {
				continue
			}
			found := api.GuestAddress{Address: ip.WithZone("").String(), Prefix: int(a.Prefix), Source: source}
			if len(nic.Hwaddr) > 0 {
				found.MAC = nic.Hwaddr[0]
			}
			if source == "agent" {
				found.Interface = nic.Name
			}
			all = append(all, found)
		}
	}
	return all
}
