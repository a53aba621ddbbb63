package domainedit

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/beevik/etree"

	"virtlvm/internal/api"
)

// Interface is the wanted state of a network interface.
type Interface struct {
	api.GuestInterface
	// Type is "network" or "bridge". It is empty if the interface stays on its network.
	Type   string `json:"type,omitempty"`
	Switch bool   `json:"switch,omitempty"` // the bridge belongs to Open vSwitch
	// SetsLimit is set if Limit replaces the limits of a present interface, which otherwise keeps them.
	SetsLimit bool `json:"sets_limit,omitempty"`
	// Was is the present MAC address, if that changes.
	Was    string `json:"was,omitempty"`
	Remove bool   `json:"remove,omitempty"`
	// Address is where the interface is added, if it is absent.
	Address Address `json:"address,omitzero"`
}

// InterfaceOf describes an <interface>, or the VLANs of a <network> or <portgroup>.
func InterfaceOf(e *etree.Element) api.GuestInterface {
	i := api.GuestInterface{
		MAC: strings.ToLower(attrAt(e, "mac", "address")), Model: attrAt(e, "model", "type"), PortGroup: attrAt(e, "source", "portgroup"), Down: attrAt(e, "link", "state") == "down",
		Network: cmp.Or(attrAt(e, "source", "network"), attrAt(e, "source", "bridge"), attrAt(e, "source", "dev"), e.SelectAttrValue("type", "")),
	}
	i.Limit = limitOf(e)
	tags := e.FindElements("vlan/tag")
	for _, tag := range tags {
		if id := number(tag.SelectAttrValue("id", "")); tag.SelectAttrValue("nativeMode", "") == "untagged" || len(tags) == 1 && attrAt(e, "vlan", "trunk") != "yes" {
			i.VLAN = id
		} else {
			i.Trunk = append(i.Trunk, id)
		}
	}
	return i
}

// Element returns the <interface> element within a document after the change, and whether the document has one.
func (i Interface) Element(document []byte) (element string, present bool, _ error) {
	doc, err := read(document)
	if err != nil {
		return "", false, err
	}
	e := i.find(doc.Root())
	if present = e != nil; !present {
		e = etree.NewElement("interface")
	}
	if !i.Remove {
		i.set(e)
	}
	if !present {
		i.Address.set(e)
	}
	element, err = etree.NewDocumentWithRoot(e).WriteToString()
	return element, present, err
}

func (i Interface) find(root *etree.Element) *etree.Element {
	return cmp.Or(findDevice(root, "interface", i.MAC), findDevice(root, "interface", i.Was))
}

func (i Interface) apply(root *etree.Element) {
	switch e := i.find(root); {
	case e != nil && i.Remove:
		e.Parent().RemoveChild(e)
	case e != nil:
		i.set(e)
	case i.Type != "":
		e = child(root, "devices").CreateElement("interface")
		i.set(e)
		i.Address.set(e)
		(&Hardware{defined: root}).PCIAddress(i.MAC, i.Model).set(e) // another host's definition can differ
	}
}

// set changes only what differs.
func (i Interface) set(e *etree.Element) {
	old := InterfaceOf(e)
	if i.Type != "" && (e.SelectAttrValue("type", "") != i.Type || old.Network != i.Network) {
		remove(e, "source", "virtualport")
		e.CreateAttr("type", i.Type)
		if child(e, "source").CreateAttr(i.Type, i.Network); i.Switch {
			child(e, "virtualport").CreateAttr("type", "openvswitch")
		}
	}
	if i.PortGroup == "" {
		at(e, "source").RemoveAttr("portgroup")
	} else {
		child(e, "source").CreateAttr("portgroup", i.PortGroup)
	}
	if i.MAC != old.MAC {
		child(e, "mac").CreateAttr("address", i.MAC)
	}
	if i.Model != old.Model {
		remove(e, "driver", "address") // both depend on the model
		child(e, "model").CreateAttr("type", i.Model)
	}
	if i.Down != old.Down {
		child(e, "link").CreateAttr("state", map[bool]string{false: "up", true: "down"}[i.Down])
	}
	if i.VLAN != old.VLAN || !slices.Equal(i.Trunk, old.Trunk) {
		i.setVLANs(e)
	}
	if isNew := old.MAC == ""; i.SetsLimit || (isNew && i.Limit != 0) {
		setBandwidth(e, i.Limit)
	}
}

func (i Interface) setVLANs(e *etree.Element) {
	remove(e, "vlan")
	for _, id := range i.Trunk {
		child(e, "vlan").CreateAttr("trunk", "yes")
		child(e, "vlan").CreateElement("tag").CreateAttr("id", strconv.Itoa(id))
	}
	if i.VLAN != 0 {
		tag := child(e, "vlan").CreateElement("tag")
		if tag.CreateAttr("id", strconv.Itoa(i.VLAN)); len(i.Trunk) > 0 {
			tag.CreateAttr("nativeMode", "untagged")
		}
	}
}
