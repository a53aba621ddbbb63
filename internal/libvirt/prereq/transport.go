package prereq

import (
	"fmt"
	"net"
	"net/netip"
)

// AddressIn returns this host's address in the migration network, if there is such a network.
func AddressIn(network netip.Prefix, host string) (netip.Addr, error) {
	if !network.IsValid() {
		return netip.Addr{}, nil
	}
	all, err := net.InterfaceAddrs()
	if err != nil {
		return netip.Addr{}, err
	}
	for _, address := range all {
		prefix, err := netip.ParsePrefix(address.String())
		if err == nil && network.Contains(prefix.Addr()) {
			return prefix.Addr(), nil
		}
	}
	return netip.Addr{}, fmt.Errorf("%s has no address in the migration network %s; add one, or correct migration.network in virtlvm.toml",
		host, network)
}
