package seed

import (
	"context"
	"encoding/json"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
)

// addressesMagic begins a network-config that NetworkConfig has written.
const addressesMagic = "# virtlvm addresses 1\n"

// Values of Subnet.Type.
const (
	DHCP    = "dhcp4"
	Static  = "static"
	Static6 = "static6"
)

// Interface is a network card in version 1 of cloud-init's network configuration. Unlike version 2, that selects a card by its MAC
// address with every renderer, and Cloudbase-Init reads it too.
type Interface struct {
	Type    string   `json:"type"` // "physical"
	Name    string   `json:"name"`
	MAC     string   `json:"mac_address"`
	Subnets []Subnet `json:"subnets"`
}

// Subnet is one address of an Interface.
type Subnet struct {
	Type        string   `json:"type"`
	Address     string   `json:"address,omitempty"`
	Gateway     string   `json:"gateway,omitempty"`
	NameServers []string `json:"dns_nameservers,omitempty"`
}

// StaticSubnet returns the subnet for an address with the length of its prefix.
func StaticSubnet(address string) Subnet {
	if strings.Contains(address, ":") {
		return Subnet{Type: Static6, Address: address}
	}
	return Subnet{Type: Static, Address: address}
}

// networkConfig has either Config, in version 1, or Ethernets, in version 2.
type networkConfig struct {
	Config    []Interface         `json:"config,omitempty"`
	Ethernets map[string]ethernet `json:"ethernets,omitempty"`
	Version   int                 `json:"version"`
}

// ethernet is an Interface without a gateway in version 2.
type ethernet struct {
	Match struct {
		MAC string `json:"macaddress"`
	} `json:"match"`
	Name        string   `json:"set-name"`
	DHCP        bool     `json:"dhcp4,omitempty"`
	Addresses   []string `json:"addresses,omitempty"`
	NameServers struct {
		Addresses []string `json:"addresses"`
	} `json:"nameservers,omitzero"`
}

// NetworkConfig returns the network-config for some interfaces, or "" for none. It is JSON, whose quotes keep YAML from reading an
// address as a number.
func NetworkConfig(all []Interface) (string, error) {
	if len(all) == 0 {
		return "", nil
	}
	config := networkConfig{Version: 1, Config: all}
	if needsVersion2(all) {
		config = networkConfig{Version: 2, Ethernets: map[string]ethernet{}}
		for _, card := range all {
			config.Ethernets[card.Name] = card.ethernet()
		}
	}
	text, err := json.MarshalIndent(config, "", "  ")
	return addressesMagic + string(text) + "\n", err
}

// needsVersion2 is true for name servers beside DHCP, which version 1 does not pass to netplan. If there is a gateway, the name servers
// belong to its subnet instead.
func needsVersion2(all []Interface) bool {
	resolvesBesideDHCP := func(s Subnet) bool { return s.Type == DHCP && len(s.NameServers) > 0 }
	return slices.ContainsFunc(all, func(card Interface) bool { return slices.ContainsFunc(card.Subnets, resolvesBesideDHCP) })
}

func (i Interface) ethernet() ethernet {
	e := ethernet{Name: i.Name}
	e.Match.MAC = i.MAC
	for _, s := range i.Subnets {
		if s.Type == DHCP {
			e.DHCP = true
		} else {
			e.Addresses = append(e.Addresses, s.Address)
		}
		e.NameServers.Addresses = append(e.NameServers.Addresses, s.NameServers...)
	}
	return e
}

func (e ethernet) card() Interface {
	card := Interface{Type: "physical", Name: e.Name, MAC: e.Match.MAC}
	if e.DHCP {
		card.Subnets = []Subnet{{Type: DHCP, NameServers: e.NameServers.Addresses}}
	}
	for _, address := range e.Addresses {
		card.Subnets = append(card.Subnets, StaticSubnet(address))
	}
	return card
}

// Addresses is the reverse of NetworkConfig. It returns none for a network-config from anybody else.
func (c Content) Addresses() []Interface {
	text, isOurs := strings.CutPrefix(c.NetworkConfig, addressesMagic)
	var config networkConfig
	if !isOurs || json.Unmarshal([]byte(text), &config) != nil {
		return nil
	}
	all := config.Config
	for _, name := range slices.Sorted(maps.Keys(config.Ethernets)) {
		all = append(all, config.Ethernets[name].card())
	}
	if slices.ContainsFunc(all, Interface.isMalformed) {
		return nil
	}
	return all
}

// isMalformed reports whether an interface has other text than addresses, which a guest may have written to its seed.
func (i Interface) isMalformed() bool {
	isNoAddress := func(text string) bool {
		address, err := netip.ParseAddr(text)
		return err != nil || address.Zone() != ""
	}
	for _, s := range i.Subnets {
		if _, err := netip.ParsePrefix(s.Address); err != nil && s.Type != DHCP {
			return true
		}
		if slices.ContainsFunc(s.NameServers, isNoAddress) || (s.Gateway != "" && isNoAddress(s.Gateway)) {
			return true
		}
	}
	_, err := net.ParseMAC(i.MAC)
	return err != nil
}

// Follow gives interfaces the MAC addresses that changed has for their present ones, and drops those for which it has "".
func Follow(all []Interface, changed map[string]string) (kept []Interface, differs bool) {
	for _, card := range all {
		if mac, isChanged := changed[card.MAC]; isChanged {
			card.MAC = mac
			differs = true
		}
		if card.MAC != "" {
			kept = append(kept, card)
		}
	}
	return kept, differs
}

// DropAddresses removes a network-config that NetworkConfig has written from the seed on a volume, and reports whether it had one.
// A copy of a guest must not have it, because it names the MAC addresses and the IP addresses of the original.
func DropAddresses(ctx context.Context, device string) (dropped bool, err error) {
	err = rewrite(ctx, device, func(f *os.File, _ int64, chunk []byte) (bool, error) {
		if _, err := f.ReadAt(chunk, 0); err != nil {
			return true, err
		}
		content, hasAddresses := withoutAddresses(chunk)
		if !hasAddresses {
			return true, nil
		}
		image, err := content.Image()
		if err != nil {
			return true, err
		}
		copy(chunk, image)
		dropped = true
		_, err = f.WriteAt(chunk, 0)
		return true, err
	})
	if err != nil {
		return false, err
	}
	return dropped, nil
}

// withoutAddresses returns the rest of a seed that has addresses. An image that cannot be parsed has none.
func withoutAddresses(image []byte) (_ Content, hasAddresses bool) {
	content, err := Parse(image)
	hasAddresses = err == nil && strings.HasPrefix(content.NetworkConfig, addressesMagic)
	content.NetworkConfig = ""
	return content, hasAddresses
}
