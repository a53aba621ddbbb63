package importer

import (
	"fmt"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/disk/appliance"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/platform"
)

// emulation is how libvirt and QEMU provide a disk controller. All of them can migrate, unlike QEMU's NVMe controller.
type emulation struct {
	bus, prefix string // of the disk's target
	scsiModel   string
	// device is QEMU's name of a controller that some builds lack. Most builds of OVMF cannot boot from these.
	device string
}

var emulations = map[appliance.Controller]emulation{
	appliance.IDE:        {bus: "ide", prefix: "hd"},
	appliance.SATA:       {bus: "sata", prefix: "sd"},
	appliance.Virtio:     {bus: "virtio", prefix: "vd"},
	appliance.VirtioSCSI: {bus: "scsi", prefix: "sd", scsiModel: "virtio-scsi"},
	appliance.PVSCSI:     {bus: "scsi", prefix: "sd", scsiModel: "vmpvscsi", device: "pvscsi"},
	appliance.LSISAS:     {bus: "scsi", prefix: "sd", scsiModel: "lsisas1068", device: "mptsas1068"},
	appliance.LSI53C895A: {bus: "scsi", prefix: "sd", scsiModel: "lsilogic", device: "lsi53c895a"},
}

// optionalNICs are the network cards that some builds of QEMU lack. libvirt and QEMU name them alike.
var optionalNICs = []string{"vmxnet3", "pcnet"}

const (
	fallbackNIC = "e1000"
	ideDrives   = 4
	sataPorts   = 6
	scsiTargets = 7 // per controller; all models and SeaBIOS support that many
)

// prefersI440FX is true for a guest that has it, unless Secure Boot needs Q35. With a BIOS, it is also closest to the chipset of
// VMware and VirtualBox, and has IDE.
func prefersI440FX(g appliance.Guest) bool {
	if g.Q35 {
		return false
	}
	return !g.UEFI || (g.I440FX && !g.SecureBoot)
}

// optionalDevices returns the devices of a source that some builds of QEMU lack.
func optionalDevices(g appliance.Guest) (devices []string) {
	for _, d := range g.Disks {
		if device := emulations[d.Controller].device; device != "" {
			devices = append(devices, device)
		}
	}
	for _, nic := range g.NICs {
		if slices.Contains(optionalNICs, nic.Model) {
			devices = append(devices, nic.Model)
		}
	}
	return devices
}

// hardware gives a draft the devices for which the source's guest has drivers.
type hardware struct {
	*provision.Draft
	source  appliance.Guest
	lacking []string // see optionalDevices
	// scsi lists the model of each SCSI controller, and the number of its disks.
	scsi         []scsiController
	networkBoots uint // the number of interfaces that boot before the disks
}

type scsiController struct {
	model string
	disks uint
}

func (h *hardware) converted() bool { return h.Import.Conversion != nil }

// noteChipset names a chipset that differs from the source's.
func (h *hardware) noteChipset() {
	g := h.source
	q35 := platform.Family(h.Domain.OS.Type.Machine) == platform.Q35
	var change string
	switch {
	case q35 == g.Q35:
		return
	case !q35:
		change = "i440FX instead of Q35"
	case g.SecureBoot:
		change = "Q35, which Secure Boot requires"
	case g.I440FX:
		change = "Q35 instead of i440FX"
	default:
		change = "Q35 instead of that of the source"
	}
	h.Import.Replaced = append(h.Import.Replaced, "the chipset is "+change)
}

func (h *hardware) setProcessorAndClock() {
	g := h.source
	h.setProcessors()
	h.Domain.Clock.Offset = "utc"
	if g.LocalTime {
		h.Domain.Clock.Offset = "localtime"
	}
}

// addInterfaces adds the interfaces whose network is not mapped to none.
func (h *hardware) addInterfaces(networks map[string]string) error {
	for i, nic := range h.source.NICs {
		if networks[nic.Network] == provision.NoNetwork {
			h.Import.Dropped = append(h.Import.Dropped, fmt.Sprintf("interface %d on %q", i+1, nic.Network))
			continue
		}
		model := nic.Model
		isKnown := slices.Contains(provision.CommonNICs, model) || slices.Contains(optionalNICs, model)
		switch {
		case h.converted():
			model = "virtio"
		case !isKnown || slices.Contains(h.lacking, model):
			model = fallbackNIC
			if nic.Model != "" {
				h.Import.Replaced = append(h.Import.Replaced, fmt.Sprintf("interface %d is %s instead of %s", i+1, model, nic.Model))
			}
		}
		from := api.GuestInterface{MAC: nic.MAC, Model: model, VLAN: nic.VLAN, Trunk: nic.Trunk, PortGroup: nic.PortGroup, Down: nic.Down}
		from.Limit = h.networkLimit(i)
		if err := h.AddInterface(networks[nic.Network], from); err != nil {
			return err
		}
		last := len(h.Interfaces) - 1
		now := h.Interfaces[last]
		if now.MAC != "" {
			h.Import.MACs = append(h.Import.MACs, now.MAC)
		}
		if was := nic.Network + from.Segment(); now.Network+now.Segment() != was {
			h.Moved = append(h.Moved, fmt.Sprintf("interface %d moves from %q to %s%s", i+1, was, now.Network, now.Segment()))
		}
		if nic.Boot {
			h.networkBoots++
			h.Domain.Devices.Interfaces[last].Boot = &libvirtxml.DomainDeviceBoot{Order: h.networkBoots}
		}
		if now.Down {
			h.Note += ", with the link down as in the source"
		}
	}
	return nil
}

// controller chooses the controller of the next disk. The substitute is SATA if the guest has used it or cannot have
// all its disks on IDE. Otherwise it is IDE, which every guest of VMware and VirtualBox has.
func (h *hardware) controller(d appliance.Disk) appliance.Controller {
	e, emulated := emulations[d.Controller]
	hasIDE := platform.Family(h.Domain.OS.Type.Machine) == platform.I440FX && h.disksNamed("hd") < ideDrives
	isBootable := !h.source.UEFI && !slices.Contains(h.lacking, e.device)
	isAvailable := emulated && (e.device == "" || isBootable)
	suitsIDE := !h.source.HasSATA && d.Controller != appliance.NVMe && len(h.source.Disks) <= ideDrives
	switch {
	case h.converted():
		return appliance.Virtio
	case d.Controller == appliance.IDE && hasIDE:
		return appliance.IDE
	case d.Controller != appliance.IDE && isAvailable:
		return d.Controller
	case hasIDE && suitsIDE:
		return appliance.IDE
	}
	return appliance.SATA
}

func (h *hardware) disksNamed(prefix string) (n int) {
	for _, d := range h.Disks {
		if strings.HasPrefix(d.Target, prefix) {
			n++
		}
	}
	return n
}

// addSpareDrive adds an empty CD drive, unless a disk may need its port. libvirt derives the port of a disk from its target.
func (h *hardware) addSpareDrive() {
	isPortFree := h.disksNamed("sd") < sataPorts
	if platform.Family(h.Domain.OS.Type.Machine) == platform.I440FX {
		isPortFree = h.disksNamed("hd") < ideDrives
	}
	if isPortFree {
		h.AddSpareDrive()
	}
}

// nextTarget returns an unused target, such as sda or vdab.
func (h *hardware) nextTarget(c appliance.Controller) string {
	return domainedit.TargetName(emulations[c].prefix, h.disksNamed(emulations[c].prefix))
}

// attach adds the volume for the source's disk with an index.
func (h *hardware) attach(v provision.Disk, c appliance.Controller, index int) {
	from := h.source.Disks[index]
	e := emulations[c]
	if c != from.Controller && !h.converted() {
		h.Import.Replaced = append(h.Import.Replaced, fmt.Sprintf("%s is on %s instead of %s", v.Target, c, from.Controller))
	}
	if from.NoBackup {
		h.Import.Excluded = append(h.Import.Excluded, v.Target)
	}
	x := h.AddDisk(v, e.bus)
	order := index + 1
	first := slices.IndexFunc(h.source.Disks, func(d appliance.Disk) bool { return d.Boot })
	switch {
	case index == first:
		order = 1
	case index < first:
		order++
	}
	x.Boot = &libvirtxml.DomainDeviceBoot{Order: h.networkBoots + uint(order)}
	if from.Serial != "" && c != from.Controller && e.bus != emulations[from.Controller].bus {
		h.Import.Replaced = append(h.Import.Replaced, v.Target+" is on another bus, so its name in /dev/disk/by-id may change")
	}
	x.Serial = from.Serial
	if from.ReadOnly && (e.bus == "ide" || e.bus == "sata") {
		h.Import.Dropped = append(h.Import.Dropped, "the write protection of "+v.Target)
	} else if from.ReadOnly {
		x.ReadOnly = &libvirtxml.DomainDiskReadOnly{}
	}
	h.presentAlike(x, from)
	if e.scsiModel != "" {
		x.Address = &libvirtxml.DomainAddress{Drive: h.scsiAddress(e.scsiModel)}
	}
}

// scsiAddress gives each disk its own SCSI target. libvirt would make them the LUNs of one, which not every driver scans.
func (h *hardware) scsiAddress(model string) *libvirtxml.DomainAddressDrive {
	i := slices.IndexFunc(h.scsi, func(c scsiController) bool { return c.model == model && c.disks < scsiTargets })
	if i < 0 {
		i = len(h.scsi)
		h.scsi = append(h.scsi, scsiController{model: model})
	}
	index := uint(i)
	target := h.scsi[i].disks
	h.scsi[i].disks++
	if target == 0 {
		h.Domain.Devices.Controllers = append(h.Domain.Devices.Controllers,
			libvirtxml.DomainController{Type: "scsi", Index: &index, Model: model})
	}
	if model == "lsilogic" { // for this model, libvirt's unit is the target
		return &libvirtxml.DomainAddressDrive{Controller: &index, Unit: &target}
	}
	return &libvirtxml.DomainAddressDrive{Controller: &index, Target: &target}
}
