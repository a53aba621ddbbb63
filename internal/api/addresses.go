package api

import (
	"slices"
	"strings"
)

// RouteGuestAddresses lists the IP addresses of a guest on any host.
const RouteGuestAddresses = "/v1/guests/addresses" // GET ?guest=NAME -> []GuestAddress

// GuestAddress is an IP address of a running guest.
type GuestAddress struct {
	Address   string `json:"address"`
	Prefix    int    `json:"prefix,omitempty"` // length of the network prefix, if known
	MAC       string `json:"mac,omitempty"`
	Interface string `json:"interface,omitempty"` // its name in the guest, if the agent reports it
	Source    string `json:"source"`              // one of "agent", "lease", "arp"
}

// PlainAddresses returns the addresses in their order, but those of IPv4 first.
func PlainAddresses(all []GuestAddress) (plain []string) {
	for _, a := range all {
		plain = append(plain, a.Address)
	}
	version := func(address string) int { return min(strings.Count(address, ":"), 1) }
	slices.SortStableFunc(plain, func(a, b string) int { return version(a) - version(b) })
	return plain
}

// OwnAddresses is PlainAddresses for the interfaces with the MAC addresses of a guest's definition. It omits the bridges and
// tunnels inside the guest, unless there are no other addresses.
func OwnAddresses(all []GuestAddress, macs []string) []string {
	own := slices.DeleteFunc(slices.Clone(all), func(a GuestAddress) bool {
		return !slices.ContainsFunc(macs, func(mac string) bool { return strings.EqualFold(mac, a.MAC) })
	})
	if len(own) == 0 {
		own = all
	}
	return PlainAddresses(own)
}
