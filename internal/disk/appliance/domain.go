package appliance

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// domainHarmless is what the guest gets in any case, and what concerns only the source's host.
var domainHarmless = harmless(`@id on_(poweroff|crash)=destroy on_reboot=restart vcpu/@placement=static (address|alias)/** emulator
	os/(nvram|firmware|loader)/** os/boot/@dev=hd|cdrom|fd features/(acpi|apic|pae|smm/@state) cpu/@(mode|match|check|migratable)
	cpu/(model|vendor)/** topology/@sockets topology/@(dies|clusters)=1 timer/@name=rtc|pit|hpet timer/@tickpolicy=catchup|delay
	timer/@present=no devices/(controller|input|memballoon|tpm|serial|console|channel)/** interface/target/** disk/(@type|backingStore)
	video/model/@(heads|primary|vram|ram|vgamem) video/model/@type=vga driver/@(name|cache|io|discard|detect_zeroes|iothread|queues)
	source/@index`)

func parseDomain(text string) (g Guest, err error) {
	root, err := parseXML(text)
	if err != nil {
		return g, err
	}
	os, topology := root.at("os"), root.at("cpu/topology")
	if root.e.Tag != "domain" {
		return g, errors.New("is not a libvirt definition of a guest; check the file")
	}
	if arch := cmp.Or(os.at("type").attr("arch"), "x86_64"); arch != "x86_64" && arch != "i686" || os.at("type").text() != "hvm" {
		return g, fmt.Errorf("describes a guest of the type %q for %q; only x86 guests of the type hvm can be imported", os.at("type").text(), arch)
	}
	g = Guest{
		Name: root.at("name").text(), CPUs: number(cmp.Or(root.at("vcpu").attr("current"), root.at("vcpu").text(), "1")),
		SecureBoot: secureBoot(os),
		Q35:        strings.Contains(os.at("type").attr("machine"), "q35"), LocalTime: root.at("clock").attr("offset") == "localtime",
		TPM: root.at("devices/tpm").exists(), HasSATA: root.at("devices/controller[@type='sata']").exists(),
		UUID: cmp.Or(root.at("hwuuid").text(), root.at("uuid").text()), Serial: root.at("sysinfo/system/entry[@name='serial']").text(),
		GenID:   root.at("genid").text(),
		Windows: root.at("features/hyperv").exists() || strings.Contains(root.at("metadata/libosinfo/os").attr("id"), "microsoft.com/win"),
	}
	g.Cores, g.Threads = g.count("cores", topology.attr("cores")), g.count("threads", topology.attr("threads"))
	g.setDomainFirmware(os)
	g.I440FX = !g.Q35 && underQEMU(root)
	if number(root.at("vcpu").text()) > g.CPUs {
		g.drop(spareCPUs)
	}
	if g.Memory, err = domainMemory(root); err != nil {
		return g, err
	}
	if current := root.at("currentMemory"); current.exists() {
		if size, _ := scale(current.text(), libvirtUnit(cmp.Or(current.attr("unit"), "KiB"))); size != g.Memory {
			g.drop("<currentMemory>")
		}
	}
	if root.at("cpu/model").exists() || root.at("cpu").attr("mode") == "host-passthrough" {
		g.drop("the CPU model")
	}
	g.dropOthers(root, "", "name uuid hwuuid genid memory currentMemory vcpu cpu os features clock devices on_poweroff on_reboot on_crash")
	if offset := root.at("clock").attr("offset"); !slices.Contains([]string{"", "utc", "localtime"}, offset) {
		g.drop("the clock offset %q", offset)
	}
	g.dropOthers(os, " in <os>", "type loader nvram firmware boot")
	g.dropOthers(root.at("cpu"), " in <cpu>", "model vendor topology")
	g.dropOthers(root.at("features"), " in <features>", "acpi apic pae smm")
	if err := g.addDomainDevices(root); err != nil {
		return g, err
	}
	g.needDomainParts(root)
	root.attr("type")
	g.dropUnread(root, domainHarmless)
	return g, nil
}

// The usual file names of UEFI firmware, and of its builds for 32 bits.
var (
	uefiLoader   = regexp.MustCompile(`(?i)(ovmf|edk2|efi)[^/]*$`)
	uefi32Loader = regexp.MustCompile(`(?i)ovmf32|ia32|i386`)
)

const uefi32 = "UEFI firmware for 32 bits"

func (g *Guest) setDomainFirmware(os node) {
	loader, nvram := os.at("loader"), os.at("nvram")
	isSelected := g.oneOf("firmware", os.attr("firmware"), "bios efi") == "efi"
	g.UEFI = isSelected || loader.attr("type") == "pflash" || uefiLoader.MatchString(loader.text())
	if g.UEFI && uefi32Loader.MatchString(loader.text()) {
		g.need(uefi32)
	}
	if file := cmp.Or(nvram.text(), nvram.at("source").attr("file"), nvram.at("source").attr("dev")); file != "" {
		g.variables = reference{name: file, format: cmp.Or(nvram.attr("format"), loader.attr("format"), storage.Raw)}
	}
}

func underQEMU(root node) bool { return root.attr("type") == "kvm" || root.attr("type") == "qemu" }

// secureBoot reports whether the firmware enforces signatures, which takes enrolled keys.
func secureBoot(os node) bool {
	feature := func(name string) string { return os.at("firmware/feature[@name='" + name + "']").attr("enabled") }
	if enrolled := feature("enrolled-keys"); enrolled != "" {
		return enrolled == "yes"
	}
	return cmp.Or(feature("secure-boot"), os.at("loader").attr("secure")) == "yes"
}

// libvirtUnit returns the bytes in a unit such as b, K, KiB or KB, or 0.
func libvirtUnit(unit string) int64 {
	unit = strings.ToLower(unit)
	power := strings.IndexByte("bkmgt", unit[0])
	switch suffix := unit[1:]; {
	case unit == "b", unit == "byte", unit == "bytes":
		return 1
	case power > 0 && (suffix == "" || suffix == "ib"):
		return 1 << (10 * power)
	case power > 0 && suffix == "b":
		return int64(math.Pow10(3 * power))
	}
	return 0
}

func (g *Guest) addDomainDevices(root node) error {
	devices := root.at("devices")
	if len(root.e.FindElements("devices/*")) > maxMembers {
		return fmt.Errorf("has more than %d devices; check it", maxMembers)
	}
	g.dropOthers(devices, "", "emulator disk interface controller tpm input video console serial channel memballoon graphics")
	for _, n := range slices.Concat(devices.all("serial"), devices.all("console"), devices.all("channel")) {
		if n.attr("type") != "pty" && n.at("target").attr("name") != "org.qemu.guest_agent.0" {
			g.drop("<%s> of the type %q", n.e.Tag, n.attr("type"))
		}
	}
	for _, graphics := range devices.all("graphics") {
		g.drop("the settings of <graphics>")
		graphics.skip()
	}
	boot, lowest := -1, math.MaxInt
	for _, disk := range devices.all("disk") {
		if kind := disk.attr("device"); kind == "cdrom" || kind == "floppy" {
			g.drop("the %s drive %s", map[string]string{"cdrom": "CD-ROM", "floppy": "floppy"}[kind], printable(disk.at("target").attr("dev")))
			if bootsFromMedium(root, disk) {
				g.drop(bootMedium)
			}
			disk.skip()
			continue
		}
		if err := g.addDomainDisk(root, disk); err != nil {
			return err
		}
		order := number(disk.at("boot").attr("order"))
		if order > 0 && boot >= 0 {
			g.drop(laterBootDisks)
		}
		if order > 0 && order < lowest {
			boot, lowest = len(g.Disks)-1, order
		}
	}
	if boot >= 0 {
		g.Disks[boot].Boot = true
	}
	g.addInterfaces(root, lowest)
	return nil
}

// bootsFromMedium reports whether the firmware tries the medium in a CD drive first.
func bootsFromMedium(root, drive node) bool {
	isFirst := drive.at("boot").peek("order") == "1" || root.at("os/boot").peek("dev") == "cdrom"
	return isFirst && drive.attr("device") == "cdrom" && drive.at("source").exists()
}

// addInterfaces is given the lowest boot order of a disk.
func (g *Guest) addInterfaces(root node, firstDisk int) {
	network, disk := root.at("os/boot[@dev='network']"), root.at("os/boot[@dev='hd']")
	network.skip()
	for _, n := range root.all("devices/interface") {
		order := number(n.at("boot").attr("order"))
		first := order > 0 && order < firstDisk || network.exists() && (!disk.exists() || network.e.Index() < disk.e.Index())
		if g.addInterface(n, first); !first && (order > 0 || network.exists()) {
			g.drop(lateNetworkBoot)
		}
	}
}

func (g *Guest) addInterface(n node, boot bool) {
	if n.attr("type") == "hostdev" {
		g.drop("<interface> of the type \"hostdev\"")
		n.skip()
		return
	}
	g.dropOthers(n, " of an interface", "mac source model link address alias target vlan boot")
	i := domainedit.InterfaceOf(n.e) // it reads the following
	for path, attributes := range map[string]string{
		"mac": "address", "model": "type", "link": "state", "source": "network bridge dev portgroup",
		"vlan": "trunk", "vlan/tag": "id nativeMode",
	} {
		for _, child := range n.all(path) {
			for name := range strings.FieldsSeq(attributes) {
				child.attr(name)
			}
		}
	}
	if n.at("vlan").exists() && i.VLAN == 0 && len(i.Trunk) == 0 {
		i.VLAN = -1 // refused later, because the guest must not become untagged
	}
	g.NICs = append(g.NICs, NIC{
		Model: nicModel(cmp.Or(i.Model, "rtl8139")), MAC: i.MAC, Down: i.Down, Boot: boot, Private: n.attr("type") == "user",
		Network: i.Network, VLAN: i.VLAN, Trunk: i.Trunk, PortGroup: i.PortGroup,
	})
}

func (g *Guest) addDomainDisk(root, n node) error {
	source, target := n.at("source"), printable(n.at("target").attr("dev"))
	file := cmp.Or(source.attr("file"), source.attr("dev"))
	switch {
	case file == "" || cmp.Or(n.attr("device"), "disk") != "disk":
		return fmt.Errorf("has the disk %s, which is not an image in a file or block device; copy it to a file, and correct its source", target)
	case n.at(".//encryption").exists():
		return fmt.Errorf("has the encrypted disk %s; remove it, and add it later with 'virtlvm volume import FILE VG/LV' and "+
			"'virtlvm guest attach GUEST VG/LV --secret UUID'", target)
	case n.at("backingStore/source").exists() || source.at("dataStore").exists() || source.at("slices").exists() || n.at("mirror").exists():
		return fmt.Errorf("has the disk %s, which consists of several files or a part of one; make it self-contained with 'qemu-img convert'", target)
	}
	g.dropOthers(n, " of "+target, "driver source target boot address alias backingStore serial readonly blockio geometry wwn vendor product")
	ref := reference{name: file, format: cmp.Or(n.at("driver").attr("type"), storage.Raw)}
	d := Disk{Controller: domainController(root, n), ref: ref, Serial: n.at("serial").text(), ReadOnly: n.at("readonly").exists()}
	d.Names = Names{WWN: n.at("wwn").text(), Vendor: n.at("vendor").text(), Product: n.at("product").text()}
	sizes, geometry := n.at("blockio"), n.at("geometry")
	d.Layout = Layout{
		LogicalSector: layoutNumber(sizes.attr("logical_block_size")), PhysicalSector: layoutNumber(sizes.attr("physical_block_size")),
		Cylinders: layoutNumber(geometry.attr("cyls")), Heads: layoutNumber(geometry.attr("heads")), Sectors: layoutNumber(geometry.attr("secs")),
		Translation: g.oneOf("trans", geometry.attr("trans"), "none lba auto"),
	}
	if d.Serial == "" && d.Controller == VirtioSCSI && underQEMU(root) && n.at("address").exists() {
		// libvirt derives the ID in /dev/disk/by-id from the address, which changes.
		at := func(name string) int { return number(n.at("address").attr(name)) }
		d.Serial = fmt.Sprintf("drive-scsi%d-%d-%d-%d", at("controller"), at("bus"), at("target"), at("unit"))
	}
	g.Disks = append(g.Disks, d)
	return nil
}

func domainController(root, disk node) Controller {
	target := disk.at("target")
	bus := cmp.Or(target.attr("bus"), map[string]string{"hd": "ide", "sd": "scsi", "vd": "virtio"}[fmt.Sprintf("%.2s", target.attr("dev"))])
	if bus != "scsi" {
		return cmp.Or(map[string]Controller{"ide": IDE, "sata": SATA, "virtio": Virtio, "nvme": NVMe}[bus], Controller(printable(bus)), IDE)
	}
	model := "lsilogic"
	for _, c := range root.visit(disk.e.Parent()).all("controller[@type='scsi']") {
		if number(c.attr("index")) == number(disk.at("address").attr("controller")) {
			model = cmp.Or(c.attr("model"), model)
		}
	}
	if model == "lsilogic" && underQEMU(root) {
		return LSI53C895A
	}
	return scsiController(model)
}
