package domainedit

import (
	"slices"
	"strconv"

	"github.com/beevik/etree"
)

func (h *Hardware) allHardDisks() []*etree.Element { return h.hardDisks(Virtio, SCSI, SATA, IDE, USB) }

// bootDisk returns the target of the hard disk that the firmware tries first, or "".
func bootDisk(root *etree.Element) string {
	disks := (&Hardware{defined: root}).allHardDisks()
	for _, name := range settingsOf(root).Boot {
		for _, disk := range disks {
			if name == "disk" || name == targetOf(disk) {
				return targetOf(disk)
			}
		}
	}
	return ""
}

// BootsFrom reports whether the running guest or its definition tries a hard disk before all others.
func (h *Hardware) BootsFrom(target string) bool {
	return slices.ContainsFunc(h.roots(), func(root *etree.Element) bool { return bootDisk(root) == target })
}

// BootableDisk adds a new <disk> element to a guest's boot order if it replaces the system disk: the order lists devices, but no
// hard disk, and no hard disk precedes the new one. It gets the first free number, which a detached disk has left.
func BootableDisk(guest []byte, element string) (string, error) {
	h, err := ReadHardware(nil, guest)
	if err != nil {
		return "", err
	}
	doc, err := read([]byte(element))
	if err != nil {
		return "", err
	}
	disk := doc.Root()
	lacksBootDisk := len(h.find("devices/*/boot")) > 0 && bootDisk(h.defined) == ""
	preceded := slices.ContainsFunc(h.allHardDisks(), func(other *etree.Element) bool {
		return driveIndex(targetOf(other)) < driveIndex(targetOf(disk))
	})
	if !lacksBootDisk || preceded || disk.SelectElement("readonly") != nil {
		return element, nil
	}
	order := 1
	for len(h.find("devices/*/boot[@order='"+strconv.Itoa(order)+"']")) > 0 {
		order++
	}
	disk.CreateElement("boot").CreateAttr("order", strconv.Itoa(order))
	return doc.WriteToString()
}
