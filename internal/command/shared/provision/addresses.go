package provision

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/config/parse"
	"virtlvm/internal/disk/seed"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// AddressPlan is the result of --ip, --gateway and --dns.
type AddressPlan struct {
	NetworkConfig string `json:"network_config"`
	Summary       string `json:"summary"` // such as "192.0.2.10/24 via 192.0.2.1, name server 192.0.2.53"
}

// PlanAddresses gives addresses to the interfaces of a guest, which have the MAC addresses in macs.
func (k Base) PlanAddresses(ctx context.Context, a api.Addressing, macs []string) (AddressPlan, error) {
	subnets, servers, err := parse.Addressing(a)
	if err != nil {
		return AddressPlan{}, refuse.BadRequest("%v", err)
	}
	if len(servers) == 0 && !slices.ContainsFunc(subnets, parse.Subnet.IsDHCP) {
		servers, err = k.nameServers(ctx, subnets)
		if err != nil {
			return AddressPlan{}, err
		}
	}
	var serverTexts []string
	for _, server := range servers {
		serverTexts = append(serverTexts, server.String())
	}

	var interfaces []seed.Interface
	var parts []string
	// A resolver may ask a name server only through the interface that names it.
	resolving := max(slices.IndexFunc(subnets, func(s parse.Subnet) bool { return s.Gateway.IsValid() }), 0)
	for i, s := range subnets {
		subnet, text := describeSubnet(s)
		if s.Interface >= len(macs) {
			return AddressPlan{}, refuse.BadRequest("the guest has no interface for --ip %s, because each takes one IPv4 and one IPv6 address; "+
				"add one with --network, or use --network-config", a.IPs[i])
		}
		if s.Interface == len(interfaces) {
			interfaces = append(interfaces, seed.Interface{Type: "physical", Name: fmt.Sprint("eth", s.Interface), MAC: macs[s.Interface]})
		}
		if i == resolving {
			subnet.NameServers = serverTexts
		}
		interfaces[s.Interface].Subnets = append(interfaces[s.Interface].Subnets, subnet)
		parts = append(parts, text)
	}
	if len(servers) > 0 {
		parts = append(parts, "name server "+strings.Join(serverTexts, " and "))
	}
	config, err := seed.NetworkConfig(interfaces)
	return AddressPlan{NetworkConfig: config, Summary: strings.Join(parts, ", ")}, err
}

// AddressingOf returns the arguments that give some interfaces their addresses.
func AddressingOf(cards ...seed.Interface) (a api.Addressing) {
	for _, card := range cards {
		for _, s := range card.Subnets {
			address := s.Address
			if s.Type == seed.DHCP {
				address = parse.DHCP
			}
			a.IPs = append(a.IPs, address)
			if s.Gateway != "" {
				a.Gateways = append(a.Gateways, s.Gateway)
			}
			a.DNS = append(a.DNS, s.NameServers...)
		}
	}
	return a
}

// MACsOf returns the MAC addresses of the interfaces in a definition.
func MACsOf(definition []byte) (macs []string, _ error) {
	settings, err := domainedit.Settings(definition)
	for _, nic := range settings.Interfaces {
		macs = append(macs, nic.MAC)
	}
	return macs, err
}

func describeSubnet(s parse.Subnet) (_ seed.Subnet, text string) {
	if s.IsDHCP() {
		return seed.Subnet{Type: seed.DHCP}, "DHCP"
	}
	subnet := seed.StaticSubnet(s.Address.String())
	if !s.Gateway.IsValid() {
		return subnet, subnet.Address
	}
	subnet.Gateway = s.Gateway.String()
	return subnet, subnet.Address + " via " + subnet.Gateway
}

// nameServers returns those of this host to which a guest has a route. The second file has the servers behind systemd-resolved.
func (k Base) nameServers(ctx context.Context, subnets []parse.Subnet) (servers []netip.Addr, _ error) {
	for _, path := range []string{"/etc/resolv.conf", "/run/systemd/resolve/resolv.conf"} {
		text, err := os.ReadFile(k.Resolver.Root + path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, refuse.BadRequest("cannot determine the name servers of %s: %v; specify one with --dns", k.Host, err)
		}
		for line := range strings.Lines(string(text)) {
			server, isServer := nameServerIn(line)
			if isServer && isRouted(subnets, server) && !slices.Contains(servers, server) {
				servers = append(servers, server)
			}
		}
	}
	if len(servers) == 0 {
		api.Warn(ctx, api.WarnOther, "", "%s uses no name server that the guest could reach, so it gets none; specify one with --dns",
			k.Host)
	}
	return servers, nil
}

// nameServerIn reads a line of resolv.conf(5). It ignores a server that only this host can reach.
func nameServerIn(line string) (_ netip.Addr, isServer bool) {
	fields := strings.Fields(line)
	if len(fields) < 2 || fields[0] != "nameserver" {
		return netip.Addr{}, false
	}
	server, err := netip.ParseAddr(fields[1])
	return server, err == nil && server.IsGlobalUnicast()
}

func isRouted(subnets []parse.Subnet, address netip.Addr) bool {
	return slices.ContainsFunc(subnets, func(s parse.Subnet) bool {
		return s.Address.Contains(address) || s.Gateway.BitLen() == address.BitLen()
	})
}
