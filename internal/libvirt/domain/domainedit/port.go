package domainedit

import (
	"fmt"
	"slices"

	"github.com/beevik/etree"
)

// Port adapts a definition from another distribution or release to a host. Restore plans store it.
type Port struct {
	Machine  string `json:"machine,omitempty"`  // replaces the machine type
	Emulator bool   `json:"emulator,omitempty"` // libvirt selects QEMU
	Firmware bool   `json:"firmware,omitempty"` // libvirt selects UEFI firmware
	VNC      bool   `json:"vnc,omitempty"`      // replaces SPICE
	VGA      bool   `json:"vga,omitempty"`      // replaces QXL
	// Labels lists the security models whose labels are removed.
	Labels []string `json:"labels,omitempty"`
}

// Destination describes what a host has.
type Destination struct {
	// Machine returns the machine type to use instead of one that the host lacks, or "".
	Machine func(machine string) string
	Exists  func(path string) bool
	// An empty list is unknown.
	Graphics, Video, Security []string
}

// PlanPort returns the changes that a definition needs for a destination, and describes those that the guest can notice.
func PlanPort(definition []byte, to Destination) (p Port, changes []string, _ error) {
	doc, err := read(definition)
	if err != nil {
		return p, nil, err
	}
	root := doc.Root()
	lacks := func(all []string, one string) bool { return len(all) > 0 && !slices.Contains(all, one) }
	missing := func(path string) bool { return path != "" && !to.Exists(path) }
	p.Emulator = missing(at(root, "devices/emulator").Text())
	machine := at(root, "os/type").SelectAttrValue("machine", "")
	if p.Machine = to.Machine(machine); p.Machine != "" {
		changes = append(changes, fmt.Sprintf("the machine type %s instead of %s", p.Machine, machine))
	}
	if p.Firmware = missing(at(root, "os/loader[@type='pflash']").Text()); p.Firmware {
		changes = append(changes, "the UEFI firmware of this host (if it rejects the saved variables, run 'virtlvm guest reset-state GUEST')")
	}
	if p.VNC = root.FindElement("devices/graphics[@type='spice']") != nil && lacks(to.Graphics, "spice"); p.VNC {
		changes = append(changes, "VNC on a local socket instead of SPICE")
	}
	if p.VGA = root.FindElement("devices/video/model[@type='qxl']") != nil && lacks(to.Video, "qxl"); p.VGA {
		changes = append(changes, "a VGA display instead of QXL")
	}
	for _, e := range root.FindElements(".//seclabel[@model]") {
		if model := e.SelectAttrValue("model", ""); model != "none" && lacks(to.Security, model) && !slices.Contains(p.Labels, model) {
			p.Labels, changes = append(p.Labels, model), append(changes, "the default confinement instead of its labels for "+model)
		}
	}
	return p, changes, nil
}

// Apply returns the adapted definition.
func (p Port) Apply(definition []byte) ([]byte, error) {
	doc, err := read(definition)
	if err != nil {
		return nil, err
	}
	root := doc.Root()
	if p.Machine != "" {
		at(root, "os/type").CreateAttr("machine", p.Machine)
	}
	if p.Emulator {
		remove(root, "devices/emulator")
	}
	if p.Firmware {
		selectFirmware(at(root, "os"))
	}
	if p.VNC {
		replaceSPICE(at(root, "devices"))
	}
	for _, e := range root.FindElements("devices/video/model[@type='qxl']") {
		if p.VGA {
			e.Attr = slices.DeleteFunc(e.Attr, func(a etree.Attr) bool { return a.Key != "primary" })
			e.CreateAttr("type", "vga")
		}
	}
	for _, e := range root.FindElements(".//seclabel[@model]") {
		if slices.Contains(p.Labels, e.SelectAttrValue("model", "")) {
			e.Parent().RemoveChild(e)
		}
	}
	return doc.WriteToBytes()
}

// selectFirmware removes the paths of the firmware. The variables, and the choice of Secure Boot, stay.
func selectFirmware(os *etree.Element) {
	os.CreateAttr("firmware", "efi")
	loader := at(os, "loader")
	loader.SetText("")
	loader.RemoveAttr("readonly")
	loader.RemoveAttr("type")
	nvram := at(os, "nvram")
	nvram.RemoveAttr("template")
	nvram.RemoveAttr("templateFormat")
	if os.SelectElement("firmware") == nil {
		feature := child(child(os, "firmware"), "feature")
		feature.CreateAttr("enabled", loader.SelectAttrValue("secure", "no"))
		feature.CreateAttr("name", "secure-boot")
	}
}

// replaceSPICE also removes the devices that exist only for it. SPICE's address and password are not reused.
func replaceSPICE(devices *etree.Element) {
	remove(devices, "graphics[@type='spice']", "*[@type='spicevmc']", "*[@type='spiceport']")
	for _, e := range devices.FindElements("audio[@type='spice']") {
		e.CreateAttr("type", "none")
	}
	if devices.FindElement("graphics[@type='vnc']") == nil {
		vnc := devices.CreateElement("graphics")
		vnc.CreateAttr("type", "vnc")
		child(vnc, "listen").CreateAttr("type", "socket")
	}
}
