package platform

import (
	"fmt"
	"strconv"
)

// The directories in which Device.Path is the address of a PCI or USB device.
const (
	pciDir = "/sys/bus/pci/devices/"
	usbDir = "/dev/bus/usb/"
)

// Device is a host device that is passed through to a guest.
type Device struct {
	Name string `json:"name"`
	// Path exists on a host that has the device. A USB device can have Product instead, as in its uevent file.
	Path    string `json:"path,omitempty"`
	Product string `json:"product,omitempty"`
}

// hostdev is a <hostdev> or an <interface> element.
type hostdev struct {
	Type   string `xml:"type,attr"`
	Source struct {
		Policy  string     `xml:"startupPolicy,attr"`
		Vendor  identifier `xml:"vendor"`
		Product identifier `xml:"product"`
		Adapter identifier `xml:"adapter"`
		Address struct {
			Domain   string `xml:"domain,attr"`
			Bus      string `xml:"bus,attr"`
			Slot     string `xml:"slot,attr"`
			Function string `xml:"function,attr"`
			Device   string `xml:"device,attr"`
			Target   string `xml:"target,attr"`
			Unit     string `xml:"unit,attr"`
			UUID     string `xml:"uuid,attr"`
		} `xml:"address"`
	} `xml:"source"`
}

type identifier struct {
	ID   string `xml:"id,attr"`
	Name string `xml:"name,attr"`
}

// device is zero if the element needs no device of the host.
func (h hostdev) device() Device {
	n := func(text string) uint64 {
		value, _ := strconv.ParseUint(text, 0, 64) //nolint:errcheck // libvirt's default is 0
		return value
	}
	in := func(kind, dir, address string) Device {
		return Device{Name: kind + " device " + address, Path: dir + address}
	}
	var adapter int
	_, remote := fmt.Sscanf(h.Source.Adapter.Name, "scsi_host%d", &adapter)
	switch s, a := h.Source, h.Source.Address; {
	case h.Type == "pci", h.Type == "hostdev":
		return in("PCI", pciDir, fmt.Sprintf("%04x:%02x:%02x.%x", n(a.Domain), n(a.Bus), n(a.Slot), n(a.Function)))
	case h.Type == "mdev":
		return in("mediated", "/sys/bus/mdev/devices/", a.UUID)
	case h.Type == "scsi" && remote == nil:
		return in("SCSI", "/sys/bus/scsi/devices/", fmt.Sprintf("%d:%d:%d:%d", adapter, n(a.Bus), n(a.Target), n(a.Unit)))
	case h.Type == "usb" && s.Vendor.ID != "":
		vendor, product := n(s.Vendor.ID), n(s.Product.ID)
		return Device{Name: fmt.Sprintf("USB device %04x:%04x", vendor, product), Product: fmt.Sprintf("PRODUCT=%x/%x/", vendor, product)}
	case h.Type == "usb":
		return in("USB", usbDir, fmt.Sprintf("%03d/%03d", n(a.Bus), n(a.Device)))
	}
	return Device{}
}
