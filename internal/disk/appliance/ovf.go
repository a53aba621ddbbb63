package appliance

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/google/uuid"
	"github.com/vmware/govmomi/ovf"

	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/storage"
)

// ovfParser turns the only virtual system of an envelope into a Guest.
type ovfParser struct {
	Guest
	envelope envelope
	system   system
	items    []item // of the default configuration
	// The IDs of the files and disks that drives refer to.
	usedFiles, usedDisks []string
}

func parseOVF(text string) (Guest, error) {
	e, err := parseEnvelope(text)
	if err != nil {
		return Guest{}, err
	}
	systems := e.systems()
	switch {
	case len(systems) > 1:
		return Guest{}, fmt.Errorf("holds several machines (%d); export each on its own", len(systems))
	case len(systems) == 0 || len(systems[0].Hardware) == 0:
		return Guest{}, errors.New("describes no virtual machine; export the guest again")
	case len(systems[0].Hardware[0].Item) > maxMembers || len(e.Files)+len(e.Disks) > maxMembers:
		return Guest{}, fmt.Errorf("has more than %d devices or files; check it", maxMembers)
	}
	for _, f := range e.Files {
		if !isLocal(f.Href) {
			return Guest{}, fmt.Errorf("names %q, which is outside the source; only files beside it can be imported", f.Href)
		}
	}
	p := ovfParser{envelope: e, system: systems[0]}
	p.selectItems()
	p.addInterfaces()
	if err := cmp.Or(p.addItems(), p.addDisks(), p.addSettings()); err != nil {
		return Guest{}, err
	}
	p.dropRest()
	return p.Guest, nil
}

func (c collection) systems() []system {
	all := slices.Clone(c.Systems)
	for _, inner := range c.Collections {
		all = append(all, inner.systems()...)
	}
	return all
}

func value[T any](pointer *T) (v T) {
	if pointer != nil {
		return *pointer
	}
	return v
}

func trimmed(pointer *string) string { return strings.TrimSpace(value(pointer)) }

// selectItems applies the default configuration. An item of that configuration overrides one with the same ID.
func (p *ovfParser) selectItems() {
	var chosen string
	if options := p.envelope.Options; len(options) > 0 {
		chosen = options[max(0, slices.IndexFunc(options, func(o ovf.DeploymentOptionConfiguration) bool { return value(o.Default) }))].ID
		if len(options) > 1 {
			p.drop("the configurations other than %q", chosen)
		}
	}
	for _, it := range p.system.Hardware[0].Item {
		only := strings.Fields(value(it.Configuration))
		if bound := value(it.Bound); bound == "min" || bound == "max" || len(only) > 0 && !slices.Contains(only, chosen) {
			continue
		}
		i := slices.IndexFunc(p.items, func(other item) bool { return other.InstanceID == it.InstanceID })
		if i < 0 || len(only) == 0 {
			p.items = append(p.items, it)
			continue
		}
		base := &p.items[i]
		base.VirtualQuantity, base.AllocationUnits = cmp.Or(it.VirtualQuantity, base.VirtualQuantity), cmp.Or(it.AllocationUnits, base.AllocationUnits)
		base.CoresPerSocket, base.ResourceSubType = cmp.Or(it.CoresPerSocket, base.CoresPerSocket), cmp.Or(it.ResourceSubType, base.ResourceSubType)
		base.HostResource, base.Connection = append(it.HostResource, base.HostResource...), append(it.Connection, base.Connection...)
	}
}

// subtypes returns the alternatives that an item lists, in lower case. There is at least one.
func (it item) subtypes() []string {
	return append(strings.Fields(strings.ReplaceAll(strings.ToLower(value(it.ResourceSubType)), ",", " ")), "")
}

func (it item) isDisk() bool {
	kind := value(it.ResourceType)
	return (kind == ovf.DiskDrive || kind == ovf.LogicalDisk) && len(it.HostResource) > 0 && !strings.Contains(it.subtypes()[0], "nvdimm")
}

// controller returns the type of a disk controller, or "" for any other item.
func (it item) controller() Controller {
	kind, subtypes := value(it.ResourceType), it.subtypes()
	switch {
	case kind == ovf.IdeController:
		return IDE
	case kind != ovf.ParallelScsiHba && kind != ovf.OtherStorage, it.Type != "", strings.Contains(subtypes[0], "nvdimm"):
		return ""
	case strings.Contains(subtypes[0], "nvme"):
		return NVMe
	case strings.Contains(subtypes[0], "ahci"), kind == ovf.OtherStorage && subtypes[0] == "":
		return SATA
	}
	return scsiController(subtypes[0])
}

// addItems adds all devices but the disks and interfaces.
func (p *ovfParser) addItems() error {
	p.CPUs = 1
	for _, it := range p.items {
		switch kind := value(it.ResourceType); {
		case kind == ovf.Processor:
			count, err := strconv.Atoi(strings.TrimSpace(cmp.Or(it.VirtualQuantity, fmt.Sprint(it.Sockets*max(it.Cores, 1)*max(it.Threads, 1)))))
			if err != nil {
				return fmt.Errorf("states %q CPUs; correct it", it.VirtualQuantity)
			}
			p.CPUs, p.Cores, p.Threads = count, cmp.Or(int(value(it.CoresPerSocket).Value), it.Cores), it.Threads
		case kind == ovf.Memory:
			var ok bool
			units := cmp.Or(trimmed(it.AllocationUnits), "MegaBytes")
			if p.Memory, ok = scale(it.VirtualQuantity, unitSize(units)); !ok {
				return fmt.Errorf("states the invalid memory size %q in units of %q; correct it", it.VirtualQuantity, units)
			}
		case kind == ovf.EthernetAdapter:
		case it.controller() != "":
			p.HasSATA = p.HasSATA || it.controller() == SATA
		case it.subtypes()[0] == "vmware.vtpm" || it.Type == "tpm":
			p.TPM = true
		case !it.isDisk() && kind != ovf.Graphics && it.Type != "video" && it.Type != "controller":
			p.drop("the device %q", strings.TrimSpace(cmp.Or(it.ElementName, value(it.Caption), it.Type, value(it.ResourceSubType), fmt.Sprint("of type ", kind))))
		}
		if reserved, _ := strconv.Atoi(strings.TrimSpace(cmp.Or(it.Reservation, it.Limit))); reserved > 0 {
			p.drop("the reservations and limits")
		}
	}
	return nil
}

// unitSize returns the bytes in a unit, or 0. Producers mean powers of 1024 by the names that predate DSP0004.
func unitSize(units string) int64 {
	if shift := map[string]int{"kilobytes": 10, "kb": 10, "megabytes": 20, "mb": 20, "gigabytes": 30, "gb": 30}[strings.ToLower(units)]; shift > 0 {
		return 1 << shift
	}
	return ovf.ParseCapacityAllocationUnits(strings.ReplaceAll(units, " ", ""))
}

// addInterfaces orders them by their addresses, if all have one.
func (p *ovfParser) addInterfaces() {
	items := slices.DeleteFunc(slices.Clone(p.items), func(it item) bool { return value(it.ResourceType) != ovf.EthernetAdapter })
	if !slices.ContainsFunc(items, func(it item) bool { return trimmed(it.AddressOnParent) == "" }) {
		slices.SortStableFunc(items, func(a, b item) int { return number(trimmed(a.AddressOnParent)) - number(trimmed(b.AddressOnParent)) })
	}
	for _, it := range items {
		p.NICs = append(p.NICs, it.nic())
	}
	afterDisk := false
	for _, b := range p.system.BootOrder {
		switch i := slices.IndexFunc(items, func(it item) bool { return it.InstanceID == b.Item }); {
		case b.Type == "disk":
			afterDisk = true
		case b.Type == "cdrom" && !afterDisk:
			p.drop(bootMedium)
		case i >= 0 && !afterDisk:
			p.NICs[i].Boot = true
		case b.Type == "net":
			p.drop(lateNetworkBoot)
		}
	}
}

var oVirtNICs = map[string]string{"0": "virtio", "1": "rtl8139", "2": "e1000", "3": "virtio", "6": "e1000e"}

func (it item) nic() NIC {
	model := it.subtypes()[0]
	return NIC{
		Model: nicModel(cmp.Or(oVirtNICs[model], model)), MAC: cmp.Or(strings.TrimSpace(it.MACAddress), trimmed(it.Address)),
		Network: strings.TrimSpace(cmp.Or(it.Connection...)),
		Down:    it.AutomaticAllocation != nil && !*it.AutomaticAllocation || it.Linked == "false" || it.IsPlugged == "false",
		Private: isPrivate(cmp.Or(it.Connection...)),
	}
}

// addDisks orders the disks by their type of controller as it first appears, and then by address.
func (p *ovfParser) addDisks() error {
	type placed struct {
		Disk
		position []int
	}
	var disks []placed
	var buses []ovf.CIMResourceType
	var boot string
	for _, b := range slices.Backward(p.system.BootOrder) {
		if b.Type == "disk" {
			boot = b.Item
		}
	}
	for _, it := range p.items {
		if !it.isDisk() || it.IsPlugged == "false" {
			continue
		}
		var parent item
		if i := slices.IndexFunc(p.items, func(c item) bool {
			return c.controller() != "" && strings.TrimSpace(c.InstanceID) == trimmed(it.Parent)
		}); i >= 0 {
			parent = p.items[i]
		}
		d, err := p.disk(strings.TrimSpace(cmp.Or(it.HostResource...)))
		if err != nil {
			return err
		}
		d.Controller, d.Boot = cmp.Or(d.Controller, parent.controller(), IDE), d.Boot || boot != "" && boot == it.InstanceID
		d.ReadOnly = it.IsReadOnly == "true"
		buses = append(buses, value(parent.ResourceType))
		address, _ := strconv.Atoi(trimmed(parent.Address))
		id, _ := strconv.Atoi(strings.TrimSpace(parent.InstanceID))
		unit, _ := strconv.Atoi(trimmed(it.AddressOnParent))
		disks = append(disks, placed{d, []int{slices.Index(buses, value(parent.ResourceType)), address, id, unit}})
	}
	slices.SortStableFunc(disks, func(a, b placed) int { return slices.Compare(a.position, b.position) })
	for _, d := range disks {
		p.Disks = append(p.Disks, d.Disk)
	}
	return nil
}

var oVirtControllers = map[string]Controller{"ide": IDE, "sata": SATA, "virtio": Virtio, "virtio_scsi": VirtioSCSI}

// disk resolves a host resource: ovf:/disk/ID, ovf:/file/ID, or in oVirt the ID of the file.
func (p *ovfParser) disk(resource string) (d Disk, err error) {
	id := path.Base(resource)
	if strings.HasPrefix(strings.TrimPrefix(resource, "ovf:"), "/file/") {
		d.ref, err = p.reference(id, "")
		return d, err
	}
	i := slices.IndexFunc(p.envelope.Disks, func(d ovfDisk) bool { return d.DiskID == id })
	if i < 0 {
		i = slices.IndexFunc(p.envelope.Disks, func(d ovfDisk) bool { return value(d.FileRef) == resource })
	}
	if i < 0 {
		return d, fmt.Errorf("has a drive with the disk %q, which it does not describe; export the guest again", resource)
	}
	desc := p.envelope.Disks[i]
	if value(desc.ParentRef) != "" {
		return d, fmt.Errorf("has the disk %q, which is a snapshot of another; delete the snapshots and export the guest again", id)
	}
	p.usedDisks = append(p.usedDisks, desc.DiskID)
	d.Controller, d.Boot = oVirtControllers[strings.ToLower(desc.Interface)], strings.EqualFold(desc.Boot, "true")
	capacity, known := scale(p.expand(desc.Capacity), unitSize(cmp.Or(trimmed(desc.CapacityAllocationUnits), "byte")))
	if known {
		d.Capacity = capacity
	}
	switch {
	case value(desc.FileRef) != "":
		d.ref, err = p.reference(*desc.FileRef, value(desc.Format))
	case !known:
		err = fmt.Errorf("has the blank disk %q with the invalid capacity %q; correct it", id, desc.Capacity)
	}
	if desc.Interface != "" && !d.Blank() && !d.ref.gzip { // oVirt rounds the sizes, and exports a raw disk as qcow2
		d.ref.size, d.ref.format, d.Capacity = 0, "", 0
	}
	return d, err
}

// expand replaces ${KEY} by the default value of a property.
func (p *ovfParser) expand(text string) string {
	for _, product := range slices.Concat(p.system.Products, p.envelope.Products) {
		for _, property := range product.Property {
			if text == "${"+product.Key(property)+"}" {
				return value(property.Default)
			}
		}
	}
	return text
}

// reference finds a file by its ID. formatURL identifies the specification of its format.
func (p *ovfParser) reference(id, formatURL string) (reference, error) {
	i := slices.IndexFunc(p.envelope.Files, func(f ovfFile) bool { return f.ID == id || f.Href == id })
	if i < 0 {
		return reference{}, fmt.Errorf("has a disk with the file %q, which it does not describe; export the guest again", id)
	}
	f := p.envelope.Files[i]
	const unpack = "unpack an OVA with 'tar -xf', %s, remove %s and ovf:size from the .ovf file, and delete the .mf file"
	switch compression := value(f.Compression); {
	case value(f.ChunkSize) > 0:
		return reference{}, fmt.Errorf("stores %q in chunks, which cannot be read in place; "+unpack, f.Href, "join the chunks with 'cat'", "ovf:chunkSize")
	case compression != "" && compression != "identity" && compression != "gzip":
		return reference{}, fmt.Errorf("stores %q compressed, which cannot be read in place; "+unpack, f.Href, "decompress that file under the same name", "ovf:compression")
	}
	p.usedFiles = append(p.usedFiles, f.ID)
	ref := reference{name: f.Href, format: imagefile.FormatByName(strings.TrimSuffix(f.Href, ".gz")), size: f.Size, gzip: value(f.Compression) == "gzip" || extension(f.Href) == ".gz"}
	switch formatURL = strings.ToLower(formatURL); {
	case ref.format != "":
	case strings.Contains(formatURL, "vmdk"):
		ref.format = imagefile.VMDK
	case strings.Contains(formatURL, "qcow"):
		ref.format = storage.Qcow2
	case strings.HasSuffix(formatURL, "/byte"), strings.HasSuffix(formatURL, "raw"):
		ref.format = storage.Raw
	}
	return ref, nil
}

// addSettings adds the name, firmware and clock, which each producer states in its own way.
func (p *ovfParser) addSettings() error {
	s, hw := p.system, p.system.Hardware[0]
	p.Name = cmp.Or(trimmed(s.Name), trimmed(value(hw.System).VirtualSystemIdentifier), s.ID)
	p.Q35, p.UEFI, p.SecureBoot = s.BiosType >= 1, s.BiosType >= 2, s.BiosType >= 3
	p.Windows = isWindows(s.OS.Type) || isWindows(strings.TrimSpace(s.OS.Description)) || isWindows(value(s.VirtualBox).OSType)
	p.LocalTime = p.Windows
	config := settings{}
	for _, c := range slices.Concat(hw.Config, hw.ExtraConfig) {
		config[strings.ToLower(c.Key)] = c.Value
	}
	p.UEFI = p.UEFI || config.lower("firmware") == "efi"
	p.SecureBoot = p.SecureBoot || config.on("bootoptions.efisecurebootenabled") || config.on("uefi.secureboot.enabled")
	if p.UUID = cmp.Or(config["uuid"], config["uuid.bios"]); p.UUID == "" && uuid.Validate(s.ID) == nil { // oVirt
		p.UUID = s.ID
	}
	config.dropSettings(&p.Guest)
	if s.VirtualBox != nil {
		p.addVirtualBox(*s.VirtualBox)
	}
	return checkArchitecture(cmp.Or(s.OS.Type, value(s.VirtualBox).OSType))
}

func (p *ovfParser) addVirtualBox(m vboxMachine) {
	hw := m.Hardware
	p.UUID, p.Cores = m.UUID, p.CPUs // one socket
	p.UEFI = strings.HasPrefix(hw.Firmware.Type, "EFI")
	p.TPM = cmp.Or(hw.TrustedPlatformModule.Type, "None") != "None"
	p.LocalTime = cmp.Or(hw.RTC.Zone, hw.PlatformRTC.Zone, m.PlatformRTC.Zone) != "UTC"
	i := 0
	for _, a := range hw.Adapters { // the items list the enabled adapters, without their MAC address or exact model
		if a.Enabled && i < len(p.NICs) {
			nic := &p.NICs[i]
			nic.MAC, nic.Model, nic.Down = cmp.Or(a.MAC, nic.MAC), cmp.Or(nicModel(a.Type), nic.Model), a.Cable == "false"
			i++
		}
	}
	p.drop("VirtualBox's other settings, such as port forwarding and shared folders")
}

func (p *ovfParser) dropRest() {
	for _, d := range p.envelope.Disks {
		if !slices.Contains(p.usedDisks, d.DiskID) {
			p.drop("the disk %q, which no hard disk drive uses", d.DiskID)
		}
	}
	for _, f := range p.envelope.Files {
		if !slices.Contains(p.usedFiles, f.ID) {
			p.drop("the file %q", f.Href)
		}
	}
	for _, product := range slices.Concat(p.system.Products, p.envelope.Products) {
		if len(product.Property) > 0 {
			p.drop("the OVF properties, from which an appliance may expect its configuration")
		}
	}
	if len(p.system.Hardware) > 1 {
		p.drop("the hardware sections after the first")
	}
	for _, e := range slices.Concat(p.system.Other, p.envelope.Other) {
		if name := e.XMLName.Local; strings.HasSuffix(name, "Section") && name != "NetworkSection" {
			p.drop("the %s", printable(name))
		}
	}
}
