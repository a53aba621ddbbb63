package appliance

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"uuid"

	"github.com/vmware/govmomi/ovf"
)

// ovfParser turns the only virtual system of an envelope (DSP0243) into a Guest. It knows the extensions of VMware,
// VirtualBox and oVirt.
type ovfParser struct {
	Guest
	envelope, system, hardware node
	files, disks               []node
	items                      []item // of the default configuration
	// The IDs of the files and disks that drives refer to.
	usedFiles, usedDisks []string
	properties           map[string]string // default values by ${KEY}, once expand needs them
}

var ovfRules = []rule{
	// Descriptions, and the structure of the document.
	harmless(`@(required|lang|msgid|buildId|schemaLocation|version) Info Description Caption ElementName Strings/** IconFileRef
		NetworkSection/Network/@(name|id) DeploymentOptionSection/** VirtualSystemCollection/(@id|Name) VirtualHardwareSection/@id
		ProductSection/(@class|@instance|Product|Vendor|Version|FullVersion|ProductUrl|VendorUrl|AppUrl|Category|Icon/.*) @transport=
		System/(InstanceID|VirtualSystemType) Disk/@populatedSize
		(NetworkSection|ProductSection|DiskSection|References|AnnotationSection|Annotation)=`),
	// The places of devices, of which only the order is kept, and defaults.
	harmless(`Item/(InstanceID|Parent|Address|AddressOnParent|AllocationUnits|VirtualQuantityUnits) Item/AutomaticAllocation=true
		Item/(Reservation|Limit|Weight)=0|-1| Item/VirtualQuantity=1 Item/@bound=normal Item/(Connection|HostResource)=`),
	// The bookkeeping of oVirt.
	harmless(`VirtualSystem/(CreationDate|ExportDate|Generation|Origin|VmType|Template(Id|Name)|OriginalTemplate(Id|Name)|CreatedByUserId)
		VirtualSystem/(ClusterName|ClusterCompatibilityVersion|DefaultDisplayType|UseLatestVersion|StopTime|BootTime|Downtime|Comment)
		VirtualSystem/(Is.*|DeleteProtected|TrustedService|UseHostCpu)=false VirtualSystem/Custom.*= VirtualSystem/TimeZone=Etc/GMT
		File/@(description|disk_storage_type|cinder_volume_type) Disk/@(actual_size|vm_snapshot_id|volume-format|volume-type|disk-alias)
		Disk/@(disk-description|description|disk_storage_type|cinder_volume_type|wipe-after-delete|pass-discard|incremental-backup)
		Disk/@(shareable|read-only)=false Item/(Template|ApplicationList|StorageId|StoragePoolId|CreationDate|LastModified|last_modified_date)
		Item/(Device|Alias|Name|speed|OtherResourceType|SinglePciQxl|SpecParams/(vram|ram|vgamem|heads|index)) Item/SpecParams=
		Item/BootOrder=0 Item/IsPlugged=true Item/IsReadOnly=false`),
	lost(reservations, `Item/(Reservation|Limit|Weight)`),
}

func parseOVF(text string) (Guest, error) {
	e, err := parseXML(text)
	if err != nil {
		return Guest{}, err
	}
	if e.e.Tag != "Envelope" {
		return Guest{}, errors.New("is not an OVF descriptor; check the file")
	}
	modernize(e)
	systems := e.all(".//VirtualSystem")
	switch {
	case len(systems) > 1:
		return Guest{}, fmt.Errorf("holds several machines (%d); export each on its own", len(systems))
	case len(systems) == 0 || !systems[0].at("VirtualHardwareSection").exists():
		return Guest{}, errors.New("describes no virtual machine; export the guest again")
	}
	p := &ovfParser{envelope: e, system: systems[0], hardware: systems[0].at("VirtualHardwareSection")}
	p.files, p.disks = e.all("References/File"), e.all("DiskSection/Disk")
	if len(p.hardware.all("Item")) > maxMembers || len(p.files)+len(p.disks) > maxMembers {
		return Guest{}, fmt.Errorf("has more than %d devices or files; check it", maxMembers)
	}
	for _, f := range p.files {
		if !isLocal(f.attr("href")) {
			return Guest{}, fmt.Errorf("names %q, which is outside the source; only files beside it can be imported", f.attr("href"))
		}
	}
	p.selectItems()
	p.addInterfaces()
	for _, add := range []func() error{p.addItems, p.addDisks, p.addSettings} {
		if err := add(); err != nil {
			return Guest{}, err
		}
	}
	p.dropRest()
	return p.Guest, nil
}

// modernize gives the elements of OVF 0.9 and 2 the names that they have in OVF 1.
func modernize(root node) {
	for _, e := range root.e.FindElements(".//*") {
		switch n := (node{e, root.read}); e.Tag {
		case "StorageItem", "EthernetPortItem":
			e.Tag = "Item"
		case "InstanceId":
			e.Tag = "InstanceID"
		case "Section", "Content":
			if kind, found := strings.CutSuffix(n.attr("type"), "_Type"); found {
				e.Tag = kind[strings.Index(kind, ":")+1:]
			}
		}
	}
}

// selectItems applies the default configuration. An item of that configuration overrides one with the same ID.
func (p *ovfParser) selectItems() {
	var chosen string
	if options := p.envelope.all("DeploymentOptionSection/Configuration"); len(options) > 0 {
		chosen = options[max(0, slices.IndexFunc(options, func(o node) bool { return isTrue(o.attr("default")) }))].attr("id")
		if len(options) > 1 {
			p.drop("the configurations other than %q", chosen)
		}
	}
	var ids []string
	for _, n := range p.hardware.all("Item") {
		only, id := strings.Fields(n.attr("configuration")), n.at("InstanceID").text()
		switch i := slices.Index(ids, id); {
		case n.peek("bound") == "min", n.peek("bound") == "max":
			n.skip() // the range within which a user may choose
		case len(only) > 0 && !slices.Contains(only, chosen):
			p.drop("the configurations other than %q", chosen)
			n.skip()
		case i < 0 || len(only) == 0:
			p.items, ids = append(p.items, item{n}), append(ids, id)
		default:
			p.items[i] = append(item{n}, p.items[i]...)
		}
	}
}

// addItems adds all devices but the disks and interfaces.
func (p *ovfParser) addItems() (err error) {
	for _, it := range p.items {
		switch oVirtType := it.get("Type"); {
		case it.is(ovf.Processor) && p.CPUs == 0:
			err = p.addProcessor(it)
		case it.is(ovf.Memory) && p.Memory == 0:
			err = p.addMemory(it)
		case it.controller() != "":
			p.HasSATA = p.HasSATA || it.controller() == SATA
		case it.subtype() == "vmware.vtpm" || oVirtType == "tpm":
			p.TPM = true
			it.skip() // its content is named
			continue
		case it.isDisk(), it.is(ovf.EthernetAdapter):
		case it.is(ovf.Graphics), oVirtType == "video", oVirtType == "controller":
			it.get("AutomaticAllocation") // the guest gets its own
		case strings.Contains(it.subtype(), "nvdimm") && it.get("HostResource") != "":
			p.need("persistent memory (the device %q)", it.name())
		case strings.Contains(it.subtype(), "scsi.passthrough"):
			p.need("a passed-through SCSI device (%q)", it.name())
		default:
			p.drop("the device %q", it.name())
			if strings.Contains(it.subtype(), "pcipassthrough") || oVirtType == "hostdev" {
				p.drop(passedThroughDisks)
			}
			it.skip()
			continue
		}
		if err != nil {
			return err
		}
		p.dropItemSettings(it)
	}
	p.CPUs = cmp.Or(p.CPUs, 1)
	return nil
}

func (p *ovfParser) addProcessor(it item) (err error) {
	count := func(name string) int { return p.count(name, it.get(name)) }
	sockets, cores, threads := count("num_of_sockets"), count("cpu_per_socket"), count("threads_per_cpu") // oVirt
	quantity := cmp.Or(it.get("VirtualQuantity"), strconv.Itoa(sockets*max(cores, 1)*max(threads, 1)))
	if p.CPUs, err = strconv.Atoi(quantity); err != nil || p.CPUs == 0 {
		return fmt.Errorf("states %q CPUs; correct it", quantity)
	}
	p.Cores, p.Threads = cmp.Or(count("CoresPerSocket"), cores), threads
	return nil
}

func (p *ovfParser) addMemory(it item) error {
	var ok bool
	quantity, units := it.get("VirtualQuantity"), cmp.Or(it.get("AllocationUnits"), "MegaBytes")
	if p.Memory, ok = scale(quantity, unitSize(units)); !ok {
		return fmt.Errorf("states the invalid memory size %q in units of %q; correct it", quantity, units)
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
	items := slices.DeleteFunc(slices.Clone(p.items), func(it item) bool { return !it.is(ovf.EthernetAdapter) })
	if !slices.ContainsFunc(items, func(it item) bool { return it.get("AddressOnParent") == "" }) {
		slices.SortStableFunc(items, func(a, b item) int { return number(a.get("AddressOnParent")) - number(b.get("AddressOnParent")) })
	}
	var ids []string
	for _, it := range items {
		p.NICs, ids = append(p.NICs, p.itemNIC(it)), append(ids, it.get("InstanceID"))
	}
	afterDisk := false
	for _, b := range p.system.all("BootOrderSection") {
		kind := p.oneOf("the type of a BootOrderSection", b.attr("type"), "disk cdrom floppy net")
		switch i := slices.Index(ids, b.attr("instanceId")); {
		case kind == "disk" && afterDisk:
			p.drop(laterBootDisks)
		case kind == "disk":
			afterDisk = true
		case kind == "cdrom" && !afterDisk:
			p.drop(bootMedium)
		case i >= 0 && !afterDisk:
			p.NICs[i].Boot = true
		case kind == "net":
			p.drop(lateNetworkBoot)
		}
	}
}

// isWindowsType judges a value of CIM_OperatingSystem.OSType.
func isWindowsType(id int) bool {
	return id >= 15 && id <= 19 || id >= 69 && id <= 77 || id >= 111 && id <= 121 || slices.Contains([]int{58, 63, 67, 103, 105}, id)
}

// addSettings adds the name, firmware and clock, which each producer states in its own way.
func (p *ovfParser) addSettings() error {
	s, vbox, os := p.system, p.system.at("Machine"), p.system.at("OperatingSystemSection")
	id := s.attr("id")
	p.Name = cmp.Or(s.at("Name").text(), p.hardware.at("System/VirtualSystemIdentifier").text(), id)
	bios := number(p.oneOf("BiosType", s.at("BiosType").text(), "0 1 2 3")) // oVirt
	p.Q35, p.UEFI, p.SecureBoot = bios >= 1, bios >= 2, bios >= 3
	// The producer's own name of the system is more exact than the CIM type.
	system, cimType := cmp.Or(os.attr("osType"), vbox.attr("OSType"), os.at("OSType").text()), number(os.attr("id"))
	vague := system == "" || strings.HasPrefix(strings.ToLower(system), "other") && !strings.Contains(strings.ToLower(system), "linux")
	p.Windows = isWindows(system) || isWindows(os.at("Description").text()) || vague && isWindowsType(cimType)
	config := p.vmwareSettings("", p.hardware)
	p.addVMwareSettings(config)
	p.UUID = config.first("uuid", "uuid.bios")
	p.Serial = config.get("serialnumber")
	if _, err := uuid.Parse(id); err == nil && p.UUID == "" { // oVirt
		p.UUID = id
	}
	config.dropUnread(vmwareRules...)
	if vbox.exists() {
		p.addVirtualBox(vbox)
	}
	return checkArchitecture(system)
}

func (p *ovfParser) addVirtualBox(m node) {
	p.UUID, p.Cores = m.attr("uuid"), p.CPUs // one socket
	firmware := p.oneOf("Firmware", m.at("Hardware/Firmware").attr("type"), "bios efi efi32 efi64 efidual")
	p.UEFI = strings.HasPrefix(firmware, "efi")
	if firmware == "efi32" {
		p.need(uefi32)
	}
	p.TPM = cmp.Or(m.at("Hardware/TrustedPlatformModule").attr("type"), "None") != "None"
	p.LocalTime = p.oneOf("RTC", m.at(".//RTC").attr("localOrUTC"), "local utc") != "utc"
	i := 0
	for _, a := range m.all("Hardware/Network/Adapter") { // the items list the enabled adapters, without their MAC address or exact model
		if isTrue(a.attr("enabled")) && i < len(p.NICs) {
			nic := &p.NICs[i]
			nic.MAC, nic.Model = cmp.Or(a.attr("MACAddress"), nic.MAC), cmp.Or(nicModel(a.attr("type")), nic.Model)
			nic.Down = !p.flag("cable", a.attr("cable"), true)
			i++
		}
	}
	p.drop("VirtualBox's other settings, such as port forwarding and shared folders")
	m.skip()
}

func (p *ovfParser) dropRest() {
	for _, d := range p.disks {
		if !slices.Contains(p.usedDisks, d.attr("diskId")) {
			p.drop("the disk %q, which no hard disk drive uses", d.attr("diskId"))
			d.skip()
		}
	}
	for _, f := range p.files {
		if !slices.Contains(p.usedFiles, f.attr("id")) {
			p.drop("the file %q", f.attr("href"))
			f.skip()
		}
	}
	for _, property := range p.envelope.all(".//ProductSection/Property") {
		p.drop("the OVF properties, from which an appliance may expect its configuration")
		property.skip()
		p.hardware.attr("transport") // it delivers them
	}
	for _, other := range p.system.all("VirtualHardwareSection")[1:] {
		p.drop("the hardware sections after the first")
		other.skip()
	}
	for _, translations := range p.envelope.all("Strings") { // there can be thousands
		translations.skip()
	}
	p.dropUnread(p.envelope, ovfRules...)
}
