package domainedit

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/beevik/etree"
)

// Slot is the place of a drive in a guest. It is stored in plans and sent to other hosts.
type Slot struct {
	Bus string `json:"bus,omitempty"`
	// Model is that of the controller of a SCSI drive, or of a virtio disk itself.
	Model   string  `json:"model,omitempty"`
	Address Address `json:"address,omitzero"`
	// NewController is set if the definition gets a SCSI controller for the drive.
	NewController bool `json:"new_controller,omitempty"`
}

// Address is an <address> element. With the zero value, libvirt chooses one.
type Address struct {
	// Type is "pci", or the bus of a drive, because each has its own controllers.
	Type       string `json:"type"`
	Controller int    `json:"controller,omitempty"`
	Bus        int    `json:"bus,omitempty"`
	Target     int    `json:"target,omitempty"`
	Unit       int    `json:"unit,omitempty"` // the slot of a PCI device
}

const pci = "pci"

func addressOf(device *etree.Element) Address {
	value := func(key string) int {
		n, _ := strconv.ParseInt(attrAt(device, "address", key), 0, 0) //nolint:errcheck // an absent value counts as 0
		return int(n)
	}
	switch attrAt(device, "address", "type") {
	case pci:
		return Address{Type: pci, Bus: value("bus"), Unit: value("slot")}
	case "drive": // a host device has no <target>
		return Address{cmp.Or(busOf(device), SCSI), value("controller"), value("bus"), value("target"), value("unit")}
	}
	return Address{}
}

func (a Address) set(device *etree.Element) {
	remove(device, "address")
	if a.Type == "" {
		return
	}
	e := device.CreateElement("address")
	attr := func(key string, n int) { e.CreateAttr(key, strconv.Itoa(n)) }
	if a.Type == pci {
		e.CreateAttr("type", pci)
		attr("bus", a.Bus)
		attr("slot", a.Unit)
		return
	}
	e.CreateAttr("type", "drive")
	attr("controller", a.Controller)
	attr("bus", a.Bus)
	attr("target", a.Target)
	attr("unit", a.Unit)
}

// free returns the first of the addresses that only the device with the name has, if any does, or nil.
func (h *Hardware) free(name string, addresses []Address) *Address {
	taken := slices.Clone(h.reserved)
	for _, e := range h.find("devices/*[address]") {
		if deviceName(e) != name {
			taken = append(taken, addressOf(e))
		}
	}
	if i := slices.IndexFunc(addresses, func(a Address) bool { return !slices.Contains(taken, a) }); i >= 0 {
		return &addresses[i]
	}
	return nil
}

// Place returns the slot for a drive. One that is only in the running guest or only in the definition keeps its address if possible.
func (h *Hardware) Place(target, bus string) (Slot, error) {
	s := Slot{Bus: bus}
	twin := cmp.Or(h.device("disk", target), etree.NewElement(""))
	switch bus {
	case Virtio:
		s.Model = cmp.Or(append(h.hardDisks(Virtio), twin)...).SelectAttrValue("model", "")
		s.Address = h.PCIAddress(target, s.Model)
	case USB:
		if len(h.find("devices/controller[@type='usb'][@model='none']")) > 0 {
			return s, errors.New("it has no USB controller")
		}
	case IDE, SATA, SCSI:
		if bus == IDE && !h.hasIDE() {
			return s, errors.New("its chipset has no IDE controller")
		}
		addresses := h.driveAddresses(bus, driveIndex(target))
		if own := addressOf(twin); own.Type == bus {
			addresses = slices.Insert(addresses, 0, own)
		}
		address := h.free(target, addresses)
		if address == nil {
			return s, fmt.Errorf("its %s bus is full", strings.ToUpper(bus))
		}
		if s.Address = *address; bus == SCSI {
			s.Model = h.first(scsiPath(address.Controller)).SelectAttrValue("model", h.scsiModel())
			s.NewController = h.defined != nil && s.controller(h.defined) != nil
		}
	}
	return s, nil
}

// driveIndex returns 0 for sda, 1 for sdb, and 26 for sdaa.
func driveIndex(target string) (n int) {
	for _, letter := range target[min(2, len(target)):] {
		n = n*26 + int(letter-'a') + 1
	}
	return max(n-1, 0)
}

func scsiPath(index int) string {
	return fmt.Sprintf("devices/controller[@type='scsi'][@index='%d']", index)
}

// scsiModel returns the model of the controller of the guest's first SCSI disk. Without one, it prefers virtio-scsi.
func (h *Hardware) scsiModel() string {
	var controllers []*etree.Element
	for _, disk := range h.hardDisks(SCSI) {
		controllers = append(controllers, h.find(scsiPath(addressOf(disk).Controller))...)
	}
	controllers = slices.Concat(controllers, h.find("devices/controller[@model='virtio-scsi']"), h.find("devices/controller[@type='scsi']"))
	if len(controllers) == 0 {
		return virtioSCSI
	}
	return controllers[0].SelectAttrValue("model", "lsilogic")
}

// driveAddresses lists the addresses on a bus, ending with those of one more controller. On each controller, they begin at the index
// of the drive's target, so that the guest finds the drives in the order of their names.
func (h *Hardware) driveAddresses(bus string, index int) (all []Address) {
	model, next := h.scsiModel(), 0
	var controllers []int
	for _, e := range h.find("devices/controller[@type='" + bus + "']") {
		n := number(e.SelectAttrValue("index", ""))
		if next = max(next, n+1); bus != SCSI || e.SelectAttrValue("model", "lsilogic") == model {
			controllers = append(controllers, n)
		}
	}
	controllers = append(controllers, next)
	ports, address := 7, func(n int) Address { return Address{Unit: n} } // for these models, libvirt's unit is the SCSI target
	switch {
	case bus == IDE:
		controllers, ports, address = []int{0}, 4, func(n int) Address { return Address{Bus: n / 2, Unit: n % 2} }
	case bus == SATA:
		ports = 6
	case strings.HasPrefix(model, Virtio):
		ports = 256
	case !slices.Contains([]string{"lsilogic", "ncr53c90", "dc390", "am53c974"}, model): // QEMU supports few LUNs or none
		address = func(n int) Address { return Address{Target: n} }
	}
	for _, controller := range controllers {
		for n := range ports {
			a := address((index + n) % ports)
			a.Type, a.Controller = bus, controller
			all = append(all, a)
		}
	}
	return all
}

// hotplugSlots lists the PCI addresses at which a device of a model can be hot-plugged, whether they are free or not.
func hotplugSlots(root *etree.Element, model string) (all []Address) {
	express := root.FindElement("devices/controller[@model='pcie-root']") != nil &&
		slices.Contains([]string{"", Virtio, virtioSCSI, "virtio-non-transitional", "e1000e", "igb"}, model)
	for _, e := range root.FindElements("devices/controller[@type='pci']") {
		first, end := 0, 0
		switch kind := e.SelectAttrValue("model", ""); {
		case attrAt(e, "target", "hotplug") == "off":
		case express && (kind == "pcie-root-port" || kind == "pcie-switch-downstream-port"):
			end = 1
		case !express && (kind == "pci-bridge" || kind == "pcie-to-pci-bridge"):
			first, end = 1, 32
		case kind == "pci-root":
			first, end = 3, 32 // the chipset and the display come first
		}
		for slot := first; slot < end; slot++ {
			all = append(all, Address{Type: pci, Bus: number(e.SelectAttrValue("index", "")), Unit: slot})
		}
	}
	return all
}

// PCIAddress reserves an address for a virtio disk or an interface that is free in both the running guest and its definition, so that the
// device keeps its name in the guest after a reboot. name is its target or MAC address. The result is zero if libvirt is to choose.
func (h *Hardware) PCIAddress(name, model string) Address {
	own := addressOf(cmp.Or(h.device("disk", name), h.device("interface", name), etree.NewElement("")))
	slots := []Address{own}
	if h.live != nil {
		slots = append(slots, hotplugSlots(h.live, model)...)
	}
	for _, root := range h.roots() {
		usable := hotplugSlots(root, model)
		slots = slices.DeleteFunc(slots, func(a Address) bool { return !slices.Contains(usable, a) })
	}
	address := h.free(name, slots)
	if address == nil {
		return Address{}
	}
	h.reserved = append(h.reserved, *address)
	return *address
}

// CheckUnplug returns why the running guest cannot release a drive, or nil.
func (h *Hardware) CheckUnplug(target string) error {
	return h.checkBus(busOf(cmp.Or(findDevice(h.live, "disk", target), etree.NewElement(""))))
}

func (h *Hardware) checkBus(bus string) error {
	switch {
	case bus == IDE || bus == SATA:
		return fmt.Errorf("the %s bus does not support hot-plugging", strings.ToUpper(bus))
	case bus == Virtio && h.live.FindElement("devices/controller[@model='pci-root']") != nil && h.live.FindElement("features/acpi") == nil:
		return errors.New("its PCI bus does not support hot-plugging without ACPI")
	}
	return nil
}

// CheckHotplug returns why the running guest cannot get a drive, or nil.
func (h *Hardware) CheckHotplug(s Slot) error {
	if s.Bus == Virtio || s.Bus == SCSI && h.live.FindElement(scsiPath(s.Address.Controller)) == nil {
		return h.CheckPCIHotplug(s.Model)
	}
	return h.checkBus(s.Bus)
}

// CheckPCIHotplug returns why the running guest cannot get another PCI device of a model, or nil.
func (h *Hardware) CheckPCIHotplug(model string) error {
	live := Hardware{live: h.live}
	if h.live == nil { // it has just stopped
		return nil
	}
	if h.live.FindElement("devices/controller[@type='pci']") != nil && live.free("", hotplugSlots(h.live, model)) == nil {
		return errors.New("it has no free PCI slot or PCIe root port for hot-plugging")
	}
	return h.checkBus(Virtio)
}

// controller returns the SCSI controller that a guest lacks for the slot, or nil. libvirt would add one of its default model.
func (s Slot) controller(root *etree.Element) *etree.Element {
	if s.Bus != SCSI || s.Model == "" || root.FindElement(scsiPath(s.Address.Controller)) != nil {
		return nil
	}
	e := etree.NewElement("controller")
	e.CreateAttr("type", SCSI)
	e.CreateAttr("index", strconv.Itoa(s.Address.Controller))
	e.CreateAttr("model", s.Model)
	return e
}

// Controller returns the <controller> element that a <domain> document lacks for the slot, or "".
func (s Slot) Controller(document []byte) (string, error) {
	doc, err := read(document)
	if err != nil || s.controller(doc.Root()) == nil {
		return "", err
	}
	return etree.NewDocumentWithRoot(s.controller(doc.Root())).WriteToString()
}

// Element returns a <disk> element at the slot's address.
func (s Slot) Element(disk string) (string, error) {
	doc, err := read([]byte(disk))
	if err != nil {
		return "", err
	}
	if s.Address.set(doc.Root()); s.Bus == Virtio && s.Model != "" {
		doc.Root().CreateAttr("model", s.Model)
	}
	return doc.WriteToString()
}

// fit gives a drive that was added to a definition a free address on one of the guest's controllers, its own if possible.
func fit(root, disk *etree.Element) error {
	s, err := (&Hardware{defined: root}).Place(targetOf(disk), busOf(disk))
	if err != nil {
		return fmt.Errorf("the guest has no place for drive %s: %w", targetOf(disk), err)
	}
	s.Address.set(disk)
	if controller := s.controller(root); controller != nil {
		disk.Parent().AddChild(controller)
	}
	return nil
}
