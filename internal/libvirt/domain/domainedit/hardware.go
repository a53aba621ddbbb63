package domainedit

import (
	"cmp"
	"slices"
	"strings"

	"github.com/beevik/etree"

	"virtlvm/internal/api"
)

// Buses of drives.
const (
	Virtio = "virtio"
	SCSI   = "scsi"
	SATA   = "sata"
	IDE    = "ide"
	USB    = "usb"
)

const virtioSCSI = "virtio-scsi"

// Hardware answers which devices suit a guest, and where they fit into both the running guest and its definition.
type Hardware struct {
	live, defined *etree.Element // either can be nil
	reserved      []Address
}

// ReadHardware reads the status file of a running guest and its definition. One of them can be empty.
func ReadHardware(status, definition []byte) (*Hardware, error) {
	h := &Hardware{}
	for root, document := range map[**etree.Element][]byte{&h.live: status, &h.defined: definition} {
		if len(document) == 0 {
			continue
		}
		doc, err := read(document)
		if err != nil {
			return nil, err
		}
		*root = domainOf(doc)
	}
	return h, nil
}

func (h *Hardware) roots() []*etree.Element {
	return slices.DeleteFunc([]*etree.Element{h.defined, h.live}, func(root *etree.Element) bool { return root == nil })
}

// find returns the elements at a path, those of the definition first.
func (h *Hardware) find(path string) (all []*etree.Element) {
	for _, root := range h.roots() {
		all = append(all, root.FindElements(path)...)
	}
	return all
}

// first returns the first element at a path, or an empty one.
func (h *Hardware) first(path string) *etree.Element {
	return cmp.Or(append(h.find(path), etree.NewElement(""))...)
}

// device returns the drive with a target or the interface with a MAC address, or nil.
func (h *Hardware) device(tag, name string) (found *etree.Element) {
	for _, root := range h.roots() {
		found = cmp.Or(found, findDevice(root, tag, name))
	}
	return found
}

// HasDrive reports whether the running guest or its definition uses a target.
func (h *Hardware) HasDrive(target string) bool { return h.device("disk", target) != nil }

// hardDisks returns the disks that the guest's system must have a driver for, if they are on one of the buses.
func (h *Hardware) hardDisks(buses ...string) []*etree.Element {
	return slices.DeleteFunc(h.find("devices/disk"), func(d *etree.Element) bool {
		return !slices.Contains(buses, busOf(d)) || !slices.Contains([]string{"disk", "lun"}, d.SelectAttrValue("device", "disk"))
	})
}

func busOf(disk *etree.Element) string { return attrAt(disk, "target", "bus") }

// firstBus returns the bus of the first hard disk that is on one of the buses, or "".
func (h *Hardware) firstBus(buses ...string) string {
	if disks := h.hardDisks(buses...); len(disks) > 0 {
		return busOf(disks[0])
	}
	return ""
}

// hasIDE reports whether the chipset is i440FX.
func (h *Hardware) hasIDE() bool {
	return !strings.Contains(h.first("os/type").SelectAttrValue("machine", ""), "q35")
}

// TargetPrefix returns how the targets on a bus begin, or "" for an unknown bus.
func TargetPrefix(bus string) string {
	return map[string]string{Virtio: "vd", SCSI: "sd", SATA: "sd", USB: "sd", IDE: "hd"}[bus]
}

// TargetName returns the target with an index, such as sda for 0 and sdaa for 26.
func TargetName(prefix string, index int) string {
	const letters = "abcdefghijklmnopqrstuvwxyz"
	if index >= len(letters) {
		prefix = TargetName(prefix, index/len(letters)-1)
	}
	return prefix + string(letters[index%len(letters)])
}

// FreeTarget returns the first target on a bus that is not taken.
func FreeTarget(bus string, taken func(string) bool) string {
	for i := 0; ; i++ {
		if name := TargetName(TargetPrefix(bus), i); !taken(name) {
			return name
		}
	}
}

// DiskBus returns the bus for a new disk, whose target can be empty. Of the buses that the guest uses, it prefers one that can hot-plug.
func (h *Hardware) DiskBus(target string) string {
	switch twin := h.device("disk", target); {
	case twin != nil:
		return busOf(twin)
	case target == "":
		return cmp.Or(h.firstBus(Virtio, SCSI), h.firstBus(SATA, IDE), h.firstBus(USB), Virtio)
	case strings.HasPrefix(target, "hd"):
		return IDE
	case strings.HasPrefix(target, "xvd"):
		return "xen"
	case !strings.HasPrefix(target, "sd"):
		return Virtio
	}
	bus := cmp.Or(h.firstBus(SCSI), h.firstBus(SATA))
	if bus == "" && len(h.find("devices/controller[@type='scsi']")) == 0 && h.emulated() {
		return SATA
	}
	return cmp.Or(bus, SCSI)
}

// emulated reports whether the guest has hard disks, but none that shows a virtio driver.
func (h *Hardware) emulated() bool {
	return h.firstBus(Virtio) == "" && h.firstBus(SCSI, SATA, IDE, USB) != "" &&
		(h.firstBus(SCSI) == "" || !strings.HasPrefix(h.scsiModel(), Virtio))
}

// CDBus returns the bus for a new CD drive: that of the guest's other one, or else the chipset's own.
func (h *Hardware) CDBus() string {
	bus := busOf(h.first("devices/disk[@device='cdrom']"))
	if bus == "" && h.hasIDE() {
		bus = IDE
	}
	if bus == IDE && h.free("", h.driveAddresses(IDE, 0)) == nil {
		bus = h.firstBus(SCSI)
	}
	return cmp.Or(bus, SATA)
}

// InterfaceModel returns the model for a new interface: that of another one, or else one that suits the guest's disks.
func (h *Hardware) InterfaceModel() string {
	switch model := h.first("devices/interface/model").SelectAttrValue("type", ""); {
	case model != "":
		return model
	case !h.emulated():
		return Virtio
	case h.hasIDE():
		return "e1000"
	}
	return "e1000e"
}

// LiveInterfaces returns the interfaces of the running guest by the MAC addresses of their counterparts in the definition, and those
// that have none. After a change of its MAC address, an interface is recognized by its PCI address or else by its network.
func (h *Hardware) LiveInterfaces() (paired map[string]api.GuestInterface, others []api.GuestInterface) {
	paired = map[string]api.GuestInterface{}
	if h.live == nil {
		return paired, nil
	}
	live := h.live.FindElements("devices/interface")
	for _, same := range []func(a, b *etree.Element) bool{
		func(a, b *etree.Element) bool { return deviceName(a) == deviceName(b) },
		func(a, b *etree.Element) bool { return addressOf(a).Type != "" && addressOf(a) == addressOf(b) },
		func(a, b *etree.Element) bool { return connectionOf(a) == connectionOf(b) },
	} {
		for _, e := range h.defined.FindElements("devices/interface") {
			n := slices.IndexFunc(live, func(o *etree.Element) bool { return same(e, o) })
			if _, done := paired[deviceName(e)]; !done && n >= 0 {
				paired[deviceName(e)] = InterfaceOf(live[n])
				live = slices.Delete(live, n, n+1)
			}
		}
	}
	for _, e := range live {
		others = append(others, InterfaceOf(e))
	}
	return paired, others
}

func connectionOf(e *etree.Element) string {
	i := InterfaceOf(e)
	return i.Network + i.Segment()
}
