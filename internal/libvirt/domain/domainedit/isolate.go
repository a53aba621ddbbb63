package domainedit

import (
	"slices"

	"github.com/beevik/etree"
)

// NoNetwork is the argument with which WithNetwork removes all interfaces.
const NoNetwork = "none"

// Networks returns the network or bridge of each interface, or "" for another type.
func Networks(definition []byte) (names []string) {
	if doc, err := read(definition); err == nil {
		for _, e := range doc.Root().FindElements("devices/interface") {
			names = append(names, networkOf(e))
		}
	}
	return names
}

func networkOf(nic *etree.Element) string {
	return child(nic, "source").SelectAttrValue(nic.SelectAttrValue("type", ""), "")
}

// WithNetwork connects all interfaces as the given <interface> is connected, or removes them for NoNetwork.
func WithNetwork(definition []byte, nic string) ([]byte, error) {
	return reconnected(definition, func(string) string { return nic }, false)
}

// WithNetworks is WithNetwork for the interfaces on the networks in a map. They keep their VLANs, unless the map has others.
func WithNetworks(definition []byte, nics map[string]string) ([]byte, error) {
	return reconnected(definition, func(network string) string { return nics[network] }, true)
}

func reconnected(definition []byte, nicFor func(network string) string, keepVLAN bool) ([]byte, error) {
	doc, err := read(definition)
	if err != nil {
		return nil, err
	}
	for _, e := range doc.Root().FindElements("devices/interface") {
		nic := nicFor(networkOf(e))
		if nic == NoNetwork {
			e.Parent().RemoveChild(e)
		}
		if nic == NoNetwork || nic == "" {
			continue
		}
		to, err := read([]byte(nic))
		if err != nil {
			return nil, err
		}
		if remove(e, "source", "virtualport", "target", "backend", "script"); !keepVLAN || to.Root().SelectElement("vlan") != nil {
			remove(e, "vlan")
		}
		e.Attr = to.Root().Attr
		for _, part := range to.Root().ChildElements() {
			e.AddChild(part)
		}
	}
	return doc.WriteToBytes()
}

// Ejected returns a <disk> element without its medium.
func Ejected(drive string) (string, error) {
	doc, err := read([]byte(drive))
	if err != nil {
		return "", err
	}
	remove(doc.Root(), "source", "backingStore")
	doc.Root().CreateAttr("type", "file")
	return doc.WriteToString()
}

// Unshared removes the devices through which a copy could write what the original uses, except for the disks that it
// owns. It also describes them.
func Unshared(definition []byte, owns func(target string) bool) (_ []byte, removed []string, _ error) {
	doc, err := read(definition)
	if err != nil {
		return nil, nil, err
	}
	for _, e := range doc.Root().FindElements("devices/*") {
		what := "a device of type " + e.Tag
		switch {
		case e.SelectElement("readonly") != nil, e.SelectAttrValue("device", "") == "cdrom":
			continue
		case e.Tag == "disk" && e.SelectElement("source") != nil && !owns(targetOf(e)):
			what = "disk " + targetOf(e)
		case !slices.Contains([]string{"filesystem", "hostdev", "shmem", "lease"}, e.Tag):
			continue
		}
		removed = append(removed, what)
		e.Parent().RemoveChild(e)
	}
	out, err := doc.WriteToBytes()
	return out, removed, err
}

// AgentChannel is the name of the guest agent's port.
const AgentChannel = "org.qemu.guest_agent.0"

// Isolated keeps only the disks that a guest owns, and the devices that are known to use nothing outside of it.
func Isolated(definition []byte, owns func(target string) bool) ([]byte, error) {
	doc, err := read(definition)
	if err != nil {
		return nil, err
	}
	root := doc.Root()
	for _, e := range root.ChildElements() {
		if e.Space != "" { // such as qemu:commandline
			root.RemoveChild(e)
		}
	}
	remove(root, "metadata", "cputune", "numatune", "memoryBacking", "devices/video/model/acceleration", "devices/input[source]")
	devices := child(root, "devices")
	for _, e := range devices.ChildElements() {
		switch {
		case slices.Contains([]string{"emulator", "controller", "video", "input", "hub", "memballoon", "iommu", "panic"}, e.Tag):
		case e.Tag == "disk" && owns(targetOf(e)), e.Tag == "memory" && e.FindElement("source/path") == nil:
		case e.Tag == "tpm" && e.FindElement("backend[@type='emulator']") != nil, e.Tag == "rng" && e.FindElement("backend[@model='egd']") == nil:
		case e.Tag == "channel" && child(e, "target").SelectAttrValue("name", "") == AgentChannel:
			remove(e, "source", "log")
		case e.Tag == "serial", e.Tag == "console":
			remove(e, "source", "log", "protocol")
			e.CreateAttr("type", "null")
		default:
			devices.RemoveChild(e)
		}
	}
	child(devices, "video") // for the screenshot
	return doc.WriteToBytes()
}
