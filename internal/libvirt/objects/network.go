package objects

import (
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/beevik/etree"
)

// generatedBridge matches the names that libvirt chooses for the bridge of a network.
var generatedBridge = regexp.MustCompile(`^virbr\d+$`)

// Network describes a persistent virtual network.
type Network struct {
	Name string `json:"name"`
	XML  string `json:"xml"`
	// Digest is equal for networks that differ only in what libvirt generates: the UUID, and the name and address of the bridge.
	Digest string `json:"digest"`
	// Bridge is the one that libvirt creates for the network, and Links are the host's interfaces that it only refers to.
	Bridge    string   `json:"bridge,omitempty"`
	Links     []string `json:"links,omitempty"`
	Autostart bool     `json:"autostart,omitempty"`
	Active    bool     `json:"active,omitempty"`
}

// Networks lists the persistent networks.
func (f Files) Networks() ([]Network, error) {
	names, err := f.Names(NetworkDir)
	if err != nil {
		return nil, err
	}
	var all []Network
	for _, name := range names {
		network, err := f.network(name)
		if err != nil {
			return nil, fmt.Errorf("cannot read network %s: %w", name, err)
		}
		all = append(all, network)
	}
	return all, nil
}

func (f Files) network(name string) (Network, error) {
	text, err := f.Definition(NetworkDir, name)
	if err != nil {
		return Network{}, err
	}
	network, err := ParseNetwork(text)
	if err != nil {
		return Network{}, err
	}

	network.Name = name
	var autostartErr, activeErr error
	network.Autostart, autostartErr = f.exists(NetworkDir + "/autostart/" + name + ".xml")
	network.Active, activeErr = f.exists(ActiveNetworkDir + "/" + name + ".xml")
	return network, errors.Join(autostartErr, activeErr)
}

// ParseNetwork reads a <network> document, which does not tell whether the network is active or starts with libvirt.
func ParseNetwork(text string) (Network, error) {
	root, err := parse(text, "network")
	if err != nil {
		return Network{}, err
	}

	network := Network{Name: childText(root, "name"), XML: text}
	for _, link := range slices.Concat(root.FindElements("forward/interface[@dev]"), root.FindElements("forward/pf[@dev]")) {
		network.Links = append(network.Links, link.SelectAttrValue("dev", ""))
	}
	if bridge := root.FindElement("bridge[@name]"); bridge != nil {
		if root.FindElement("forward[@mode='bridge']") != nil {
			network.Links = append(network.Links, bridge.SelectAttrValue("name", ""))
		} else {
			network.Bridge = bridge.SelectAttrValue("name", "")
		}
		if generatedBridge.MatchString(network.Bridge) {
			bridge.RemoveAttr("name")
		}
	}
	network.Digest = digest(root, "uuid", "mac")
	return network, nil
}

// Beside returns the XML with which a host that has other networks can define this one. If one of those has the generated name of
// its bridge, libvirt chooses another.
func (n Network) Beside(others []Network) (string, error) {
	isTaken := slices.ContainsFunc(others, func(other Network) bool { return other.Bridge == n.Bridge })
	if !isTaken || !generatedBridge.MatchString(n.Bridge) {
		return n.XML, nil
	}
	root, err := parse(n.XML, "network")
	if err != nil {
		return "", err
	}
	for _, bridge := range root.SelectElements("bridge") {
		bridge.RemoveAttr("name")
	}
	return etree.NewDocumentWithRoot(root).WriteToString()
}

// HasLink reports whether the host has a network interface.
func (f Files) HasLink(name string) (bool, error) { return f.exists("/sys/class/net/" + name) }
