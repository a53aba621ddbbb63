package parse

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

// DHCP takes the place of an IPv4 address.
const DHCP = "dhcp"

// Subnet is one address of a guest.
type Subnet struct {
	Interface int          // counted from 0
	Address   netip.Prefix // with the bits of the host; invalid for DHCP
	Gateway   netip.Addr   // optional
}

// IsDHCP reports whether the guest asks for its address.
func (s Subnet) IsDHCP() bool { return !s.Address.IsValid() }

// Addressing reads the addresses and the name servers of a guest. The n-th address of each family belongs to the n-th interface.
func Addressing(a api.Addressing) (subnets []Subnet, nameServers []netip.Addr, err error) {
	if len(a.IPs) == 0 && a.SetsAddresses() {
		return nil, nil, fmt.Errorf("--gateway and --dns require --ip; specify an address such as 192.0.2.10/24, or %s", DHCP)
	}
	subnets, err = subnetsOf(a.IPs)
	if err != nil {
		return nil, nil, err
	}
	for _, text := range a.Gateways {
		if err := addGateway(subnets, text); err != nil {
			return nil, nil, err
		}
	}
	for _, text := range a.DNS {
		server, isValid := plainAddress(text)
		if !isValid || server.IsMulticast() || server.IsUnspecified() {
			return nil, nil, fmt.Errorf("invalid --dns %q; specify the address of a name server, such as 192.0.2.53", text)
		}
		nameServers = append(nameServers, server)
	}
	return subnets, nameServers, nil
}

// NextAddressing returns the addressing of the next of several guests, in which each address is higher by one.
func NextAddressing(a api.Addressing) (api.Addressing, error) {
	subnets, err := subnetsOf(a.IPs)
	if err != nil {
		return a, err
	}
	a.IPs = slices.Clone(a.IPs)
	for i, s := range subnets {
		if s.IsDHCP() {
			continue
		}
		next := s.Address.Addr().Next()
		if !s.Address.Contains(next) {
			return a, fmt.Errorf("the network %s has no address after %s; begin with a lower --ip", s.Address.Masked(), s.Address.Addr())
		}
		a.IPs[i] = netip.PrefixFrom(next, s.Address.Bits()).String()
	}
	_, _, err = Addressing(a)
	return a, err
}

func subnetsOf(texts []string) (all []Subnet, err error) {
	counts := map[bool]int{} // by whether the address is one of IPv6
	for _, text := range texts {
		var s Subnet
		if !strings.EqualFold(text, DHCP) {
			s.Address, err = hostAddress(text)
		}
		if err != nil {
			return nil, fmt.Errorf("invalid --ip %q: %w", text, err)
		}
		address := s.Address.Addr()
		if !s.IsDHCP() && slices.ContainsFunc(all, func(other Subnet) bool { return other.Address.Addr() == address }) {
			return nil, fmt.Errorf("--ip %s is specified twice", address)
		}
		s.Interface = counts[address.Is6()]
		counts[address.Is6()]++
		all = append(all, s)
	}
	return all, nil
}

// hostAddress reads an address with the length of its prefix.
func hostAddress(text string) (netip.Prefix, error) {
	if address, isValid := plainAddress(text); isValid {
		usual := 24
		if address.Is6() {
			usual = 64
		}
		return netip.Prefix{}, fmt.Errorf("add the length of the network's prefix, as in %s/%d", address, usual)
	}
	prefix, err := netip.ParsePrefix(text)
	if err != nil || prefix.Bits() == 0 || prefix.Addr().Is4In6() {
		return prefix, fmt.Errorf("specify an address such as 192.0.2.10/24 or 2001:db8::10/64, or %s", DHCP)
	}
	if !isHostOf(prefix, prefix.Addr()) {
		return prefix, fmt.Errorf("no machine in the network %s can have that address", prefix.Masked())
	}
	return prefix, nil
}

// plainAddress reads an address without a prefix or zone.
func plainAddress(text string) (_ netip.Addr, isValid bool) {
	address, err := netip.ParseAddr(text)
	return address, err == nil && address.Zone() == "" && !address.Is4In6()
}

// isHostOf reports whether a machine in a network can have an address.
func isHostOf(network netip.Prefix, address netip.Addr) bool {
	if !network.Contains(address) || !address.IsGlobalUnicast() {
		return false
	}
	if network.Bits() >= address.BitLen()-1 { // RFC 3021 and RFC 6164
		return true
	}
	isBroadcast := address.Is4() && !network.Contains(address.Next())
	return address != network.Masked().Addr() && !isBroadcast
}

// addGateway gives a gateway to the first subnet from which it can be reached.
func addGateway(subnets []Subnet, text string) error {
	gateway, isValid := plainAddress(text)
	if !isValid {
		return fmt.Errorf("invalid --gateway %q; specify an address without a prefix, such as 192.0.2.1", text)
	}
	for _, s := range subnets {
		if s.Address.Addr() == gateway {
			return fmt.Errorf("%s is the address of both the guest and its gateway; specify another --ip", gateway)
		}
		if s.Gateway.IsValid() && s.Gateway.Is6() == gateway.Is6() {
			return fmt.Errorf("%s and %s are both gateways; specify at most one for IPv4 and one for IPv6", s.Gateway, gateway)
		}
	}
	for i, s := range subnets {
		isOnEveryLink := gateway.Is6() && gateway.IsLinkLocalUnicast() && s.Address.Addr().Is6()
		isRouterAnycast := gateway.Is6() && gateway == s.Address.Masked().Addr() // RFC 4291, 2.6.1
		if isOnEveryLink || isRouterAnycast || isHostOf(s.Address, gateway) {
			subnets[i].Gateway = gateway
			return nil
		}
	}
	return fmt.Errorf("the gateway %s is no machine in the network of any --ip; correct one of them, or use --network-config", gateway)
}
