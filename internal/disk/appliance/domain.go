package appliance

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/beevik/etree"

	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain/derive"
)

// node reads an element of a libvirt definition. Absent elements and attributes are empty.
type node struct{ *etree.Element }

func (n node) at(path string) node {
	return node{cmp.Or(n.FindElement(path), etree.NewElement(""))}
}

func (n node) exists() bool            { return n.Tag != "" }
func (n node) attr(name string) string { return n.SelectAttrValue(name, "") }
func (n node) text() string            { return strings.TrimSpace(n.Text()) }

// number returns 0 for anything but a number.
func number(text string) int {
	n, _ := strconv.ParseInt(text, 10, 32)
	return int(n)
}

// dropOthers names the children of an element that are not among the known ones.
func (g *Guest) dropOthers(n node, of, known string) {
	for _, child := range n.ChildElements() {
		if !slices.Contains(strings.Fields(known), child.FullTag()) {
			g.drop("<%s>%s", printable(child.FullTag()), of)
		}
	}
}

func parseDomain(text string) (g Guest, err error) {
	doc := etree.NewDocument()
	doc.ReadSettings = etree.ReadSettings{CharsetReader: alreadyDecoded}
	if err := doc.ReadFromString(text); err != nil {
		return g, malformed(err)
	}
	root := node{&doc.Element}.at("domain")
	os, topology := root.at("os"), root.at("cpu/topology")
	if !root.exists() {
		return g, errors.New("is not a libvirt definition of a guest; check the file")
	}
	if arch := cmp.Or(os.at("type").attr("arch"), "x86_64"); arch != "x86_64" && arch != "i686" || os.at("type").text() != "hvm" {
		return g, fmt.Errorf("describes a guest of the type %q for %q; only x86 guests of the type hvm can be imported", os.at("type").text(), arch)
	}
	g = Guest{
		Name: root.at("name").text(), CPUs: number(cmp.Or(root.at("vcpu").attr("current"), root.at("vcpu").text(), "1")),
		Cores: number(topology.attr("cores")), Threads: number(topology.attr("threads")),
		UEFI: os.attr("firmware") == "efi" || os.at("loader").attr("type") == "pflash", SecureBoot: secureBoot(os),
		Q35: strings.Contains(os.at("type").attr("machine"), "q35"), LocalTime: root.at("clock").attr("offset") == "localtime",
		TPM: root.at("devices/tpm").exists(), HasSATA: root.at("devices/controller[@type='sata']").exists(),
		UUID: cmp.Or(root.at("hwuuid").text(), root.at("uuid").text()), Serial: root.at("sysinfo/system/entry[@name='serial']").text(),
		GenID:   root.at("genid").text(),
		Windows: root.at("features/hyperv").exists() || strings.Contains(root.at("metadata/libosinfo/os").attr("id"), "microsoft.com/win"),
	}
	if memory := root.at("memory"); memory.exists() {
		var ok bool
		if g.Memory, ok = scale(memory.text(), libvirtUnit(cmp.Or(memory.attr("unit"), "KiB"))); !ok {
			return g, fmt.Errorf("states the invalid memory size %q in units of %q; correct it", memory.text(), memory.attr("unit"))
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
	return g, g.addDomainDevices(root)
}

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
	if len(devices.ChildElements()) > maxMembers {
		return fmt.Errorf("has more than %d devices; check it", maxMembers)
	}
	g.dropOthers(devices, "", "emulator disk interface controller tpm input video console serial channel memballoon graphics")
	for _, e := range slices.Concat(devices.SelectElements("serial"), devices.SelectElements("console"), devices.SelectElements("channel")) {
		if n := (node{e}); n.attr("type") != "pty" && n.at("target").attr("name") != "org.qemu.guest_agent.0" {
			g.drop("<%s> of the type %q", n.Tag, n.attr("type"))
		}
	}
	if devices.at("graphics").exists() {
		g.drop("the settings of <graphics>")
	}
	boot, lowest := -1, math.MaxInt
	for _, e := range devices.SelectElements("disk") {
		disk := node{e}
		if kind := disk.attr("device"); kind == "cdrom" || kind == "floppy" {
			g.drop("the %s drive %s", map[string]string{"cdrom": "CD-ROM", "floppy": "floppy"}[kind], printable(disk.at("target").attr("dev")))
			continue
		}
		if err := g.addDomainDisk(root, disk); err != nil {
			return err
		}
		if order := number(disk.at("boot").attr("order")); order > 0 && order < lowest {
			boot, lowest = len(g.Disks)-1, order
		}
	}
	if boot >= 0 {
		g.Disks[boot].Boot = true
	}
	g.addInterfaces(root, lowest)
	return nil
}

// addInterfaces is given the lowest boot order of a disk.
func (g *Guest) addInterfaces(root node, firstDisk int) {
	network, disk := root.at("os/boot[@dev='network']"), root.at("os/boot[@dev='hd']")
	for _, e := range root.FindElements("devices/interface") {
		order := number(node{e}.at("boot").attr("order"))
		first := order > 0 && order < firstDisk || network.exists() && (!disk.exists() || network.Index() < disk.Index())
		if g.addInterface(node{e}, first); !first && (order > 0 || network.exists()) {
			g.drop(lateNetworkBoot)
		}
	}
}

func (g *Guest) addInterface(n node, boot bool) {
	if n.attr("type") == "hostdev" {
		g.drop("<interface> of the type \"hostdev\"")
		return
	}
	g.dropOthers(n, " of an interface", "mac source model link address alias target vlan boot")
	i := derive.InterfaceOf(n.Element)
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
		return fmt.Errorf("has the encrypted disk %s; remove it, and add it later with 'virtlvm volume import' and 'virtlvm guest attach --secret'", target)
	case n.at("backingStore/source").exists() || source.at("dataStore").exists() || source.at("slices").exists() || n.at("mirror").exists():
		return fmt.Errorf("has the disk %s, which consists of several files or a part of one; make it self-contained with 'qemu-img convert'", target)
	}
	g.dropOthers(n, " of "+target, "driver source target boot address alias backingStore serial readonly")
	ref := reference{name: file, format: cmp.Or(n.at("driver").attr("type"), storage.Raw)}
	g.Disks = append(g.Disks, Disk{Controller: domainController(root, n), ref: ref, Serial: n.at("serial").text(), ReadOnly: n.at("readonly").exists()})
	return nil
}

func domainController(root, disk node) Controller {
	target := disk.at("target")
	bus := cmp.Or(target.attr("bus"), map[string]string{"hd": "ide", "sd": "scsi", "vd": "virtio"}[fmt.Sprintf("%.2s", target.attr("dev"))])
	if bus != "scsi" {
		return cmp.Or(map[string]Controller{"ide": IDE, "sata": SATA, "virtio": Virtio, "nvme": NVMe}[bus], Controller(printable(bus)), IDE)
	}
	model := "lsilogic"
	for _, e := range root.FindElements("devices/controller[@type='scsi']") {
		if c := (node{e}); number(c.attr("index")) == number(disk.at("address").attr("controller")) {
			model = cmp.Or(c.attr("model"), model)
		}
	}
	if kind := root.attr("type"); model == "lsilogic" && (kind == "kvm" || kind == "qemu") {
		return LSI53C895A
	}
	return scsiController(model)
}
