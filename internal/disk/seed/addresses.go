package seed

import (
	"context"
	"encoding/json"
	"os"
	"strings"
)

// addressesMagic begins a network-config that NetworkConfig has written.
const addressesMagic = "# virtlvm addresses 1\n"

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
	Type        string   `json:"type"` // "dhcp4", "static" or "static6"
	Address     string   `json:"address,omitempty"`
	Gateway     string   `json:"gateway,omitempty"`
	NameServers []string `json:"dns_nameservers,omitempty"`
}

// NetworkConfig returns the network-config for some interfaces. It is JSON, whose quotes keep YAML from reading an address as a number.
func NetworkConfig(all []Interface) (string, error) {
	text, err := json.MarshalIndent(map[string]any{"version": 1, "config": all}, "", "  ")
	return addressesMagic + string(text) + "\n", err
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
