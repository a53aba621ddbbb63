package platform

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Addressed is a PCI or USB device that a definition selects by its address. Another host, or the same one after a reboot, may
// have any other device there.
type Addressed struct {
	Device
	// Optional is set if the guest also starts without it.
	Optional bool
}

// AddressedDevices reads a <domain> document. It omits the USB devices that libvirt itself selects by vendor and product.
func AddressedDevices(definition []byte) (all []Addressed) {
	var doc struct {
		Hostdevs   []hostdev `xml:"devices>hostdev"`
		Interfaces []hostdev `xml:"devices>interface"`
	}
	_ = xml.Unmarshal(definition, &doc) //nolint:errcheck // no guest starts with an invalid definition
	for _, h := range append(doc.Hostdevs, doc.Interfaces...) {
		d := h.device()
		if strings.HasPrefix(d.Path, pciDir) || strings.HasPrefix(d.Path, usbDir) {
			all = append(all, Addressed{Device: d, Optional: h.Source.Policy == "optional"})
		}
	}
	return all
}

// ID returns the vendor and product ID of the device at the address, such as "8086:1521", or "" if there is none. root is where
// the file system of the host begins.
func (d Addressed) ID(root string) (string, error) {
	if address, isUSB := strings.CutPrefix(d.Path, usbDir); isUSB {
		return usbID(root, address)
	}
	return pciID(root + d.Path)
}

func pciID(dir string) (string, error) {
	var parts []string
	for _, name := range []string{"vendor", "device"} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			return "", nil
		}
		if err != nil {
			return "", err
		}
		number, err := strconv.ParseUint(strings.TrimSpace(string(text)), 0, 16)
		if err != nil {
			return "", fmt.Errorf("%s/%s: %w", dir, name, err)
		}
		parts = append(parts, fmt.Sprintf("%04x", number))
	}
	return strings.Join(parts, ":"), nil
}

// usbID takes an address such as "001/002". The uevent file of a device has it as DEVNAME=bus/usb/001/002, and the ID as
// PRODUCT=VENDOR/PRODUCT/REVISION.
func usbID(root, address string) (string, error) {
	files, _ := filepath.Glob(root + "/sys/bus/usb/devices/*/uevent") // the pattern is valid
	for _, file := range files {
		text, err := os.ReadFile(file)
		if errors.Is(err, fs.ErrNotExist) { // it has just been unplugged
			continue
		}
		if err != nil {
			return "", err
		}
		lines := "\n" + string(text)
		if !strings.Contains(lines, "\nDEVNAME=bus/usb/"+address+"\n") {
			continue
		}
		var vendor, product uint16
		_, value, _ := strings.Cut(lines, "\nPRODUCT=")
		if _, err := fmt.Sscanf(value, "%x/%x/", &vendor, &product); err != nil {
			return "", fmt.Errorf("%s names no product: %w", file, err)
		}
		return fmt.Sprintf("%04x:%04x", vendor, product), nil
	}
	return "", nil
}
