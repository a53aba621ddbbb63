// Package appliance reads a guest from another hypervisor: an OVA, an OVF, a VMware directory, or a libvirt or Proxmox
// definition with its files.
//
// The source is untrusted. Only the values of a Guest are taken from it, and its files must lie beside its descriptor.
package appliance

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"uuid"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/imagefile"
)

// Limits beyond which a descriptor is taken to be damaged.
const (
	maxCPUs    = 4096
	minMemory  = 4 << 20
	maxMemory  = 64 << 40
	maxDisks   = 256
	maxNICs    = 32
	maxDropped = 1000
)

// Guest describes a source independently of its format. Sizes are in bytes.
type Guest struct {
	Name string // any text, or empty
	CPUs int
	// Cores per socket and Threads per core. Their product divides CPUs.
	Cores, Threads int
	Memory         int64
	// MaxCPUs is 0 unless CPUs can be hot-plugged. The topology then describes that number.
	MaxCPUs int
	// CPUWeight is 0 for the default.
	CPUWeight int

	UEFI, SecureBoot, TPM bool
	Q35                   bool // the chipset is Q35 rather than i440FX or similar
	I440FX                bool // the chipset is QEMU's i440FX itself
	HasSATA               bool // there is a SATA controller, so the guest probably has its driver
	LocalTime             bool // the real-time clock does not show UTC

	Windows   bool
	Protected bool // from deletion
	// UUID and Serial are what the firmware reports, and GenID is the VM generation ID. Each can be empty.
	UUID, Serial, GenID string

	Disks []Disk // in the order in which the guest sees them
	NICs  []NIC
	// Variables are the images, top first, with the UEFI variables. Dropped names them anyway, because they may not fit the firmware.
	Variables []imagefile.Image
	// Dropped names what the source has and this description lacks.
	Dropped []string

	// Descriptor is the OVF, VMX or XML file.
	Descriptor hostfile.File
	// Digests are the entries of the manifest that remain to be verified.
	Digests []Digest

	unread    int      // bytes in the keys that were matched against rules, until complete
	needed    []string // what makes complete refuse the source
	variables reference
}

// Controller is a type of disk controller, by the name that users see.
type Controller string

// Disk controllers. Any other value is the source's name for a controller that QEMU lacks.
const (
	IDE        Controller = "IDE"
	SATA       Controller = "SATA"
	NVMe       Controller = "NVMe"
	Virtio     Controller = "virtio"
	VirtioSCSI Controller = "virtio-scsi"
	PVSCSI     Controller = "PVSCSI"
	LSISAS     Controller = "LSI Logic SAS"
	LSILogic   Controller = "LSI Logic Parallel" // the 53C1030 of VMware and VirtualBox
	LSI53C895A Controller = "LSI 53C895A"        // what libvirt calls lsilogic under QEMU; its driver differs
	BusLogic   Controller = "BusLogic"
)

// scsiController translates the name of a SCSI controller in any of the formats.
func scsiController(name string) Controller {
	switch strings.ToLower(name) {
	case "pvscsi", "vmpvscsi", "virtualscsi":
		return PVSCSI
	case "lsisas1068", "lsilogicsas":
		return LSISAS
	case "lsilogic":
		return LSILogic
	case "buslogic":
		return BusLogic
	case "virtio", "virtioscsi", "virtio-scsi", "virtio_scsi", "virtio-transitional", "virtio-non-transitional":
		return VirtioSCSI
	}
	return Controller(strings.TrimSpace("SCSI " + printable(name)))
}

// Disk is a hard disk.
type Disk struct {
	Controller Controller
	Boot       bool // the firmware tries it first
	ReadOnly   bool
	NoBackup   bool // backups leave it out
	Serial     string
	Names
	Layout Layout
	// Packed is set instead of Image if the file is compressed with gzip. Its format can be empty.
	Packed imagefile.Image
	// Image is zero for a blank disk.
	Image imagefile.Description
	// Backing are the images below it, top first. The names in their headers must not be followed.
	Backing []imagefile.Description
	// Capacity is the size that the descriptor states, or 0.
	Capacity int64
	// Limit is for its reads and writes together.
	Limit api.DiskLimit

	ref reference
}

// Blank reports whether the disk has only a Capacity.
func (d Disk) Blank() bool { return d.ref.name == "" }

// reference is an image as a descriptor names it.
type reference struct {
	name   string
	format string // empty if unknown
	size   int64  // of the file; 0 if unknown
	gzip   bool
	// isVolume is set for a volume of Proxmox, which can have others as its backing files.
	isVolume bool
}

// NIC is a network interface.
type NIC struct {
	Model   string // libvirt's name if there is one; in lower case
	MAC     string // in lower case with colons, or empty
	Network string
	Down    bool // the cable is unplugged
	Boot    bool // the firmware tries it before the disks
	// Private is set if the network reaches no further than the source's host.
	Private   bool
	VLAN      int
	Trunk     []int
	PortGroup string
	Limit     int64 // bytes per second
}

const maxVLAN = 4094

// ParseVLANs reads IDs and ranges that are separated by colons or semicolons, such as "10:20-22".
func ParseVLANs(text string) (ids []int, _ error) {
	var listed [maxVLAN + 1]bool
	for part := range strings.SplitSeq(strings.ReplaceAll(text, ";", ":"), ":") {
		first, last, isRange := strings.Cut(part, "-")
		if !isRange {
			last = first
		}
		from, to := number(first), number(last)
		if from < 1 || to < from || to > maxVLAN {
			return nil, fmt.Errorf("the VLAN %q is not a number from 1 to %d", part, maxVLAN)
		}
		for id := from; id <= to; id++ {
			if !listed[id] {
				ids, listed[id] = append(ids, id), true
			}
		}
	}
	return ids, nil
}

// nicModel translates the name of a network card in any of the formats.
func nicModel(name string) string {
	switch name = strings.ToLower(name); name {
	case "pcnet32", "vlance", "flexible", "am79c970a", "am79c973":
		return "pcnet"
	case "82540em", "82543gc", "82545em", "e1000-82545em":
		return "e1000"
	case "virtio-net", "virtionet", "virtio-transitional", "virtio-non-transitional":
		return "virtio"
	}
	return printable(name)
}

func invalid(format string, args ...any) error {
	return api.Errorf(api.KindBadRequest, format, args...)
}

// printable makes text from a source fit for a one-line message.
func printable(text string) string {
	quoted := strconv.Quote(fmt.Sprintf("%.200s", text))
	return quoted[1 : len(quoted)-1]
}

// What several formats drop.
const (
	lateNetworkBoot = "the network as a boot device after the disks"
	laterBootDisks  = "the boot order of the disks after the first"
	spareCPUs       = "the CPUs that could be hot-plugged"
	bootMedium      = "the boot medium in the CD drive (add it with 'virtlvm guest set --add-cdrom' and 'virtlvm guest attach --cdrom')"
)

func (g *Guest) drop(format string, args ...any) {
	if len(g.Dropped) > maxDropped { // complete refuses it
		return
	}
	if what := fmt.Sprintf(format, args...); !slices.Contains(g.Dropped, what) {
		g.Dropped = append(g.Dropped, what)
	}
}

// complete checks and normalizes what a parser has found. Like theirs, its errors follow the name of the descriptor.
func (g *Guest) complete() error {
	if err := atMost(g.unread, maxUnread, "bytes in the names of settings that are not imported"); err != nil {
		return err
	}
	g.unread = 0
	if err := g.checkNeeded(); err != nil {
		return err
	}

	switch {
	case g.CPUs < 1 || g.CPUs > maxCPUs:
		return fmt.Errorf("states %d CPUs; correct it", g.CPUs)
	case g.Memory == 0:
		return errors.New("states no memory size; correct it")
	case g.Memory < minMemory || g.Memory > maxMemory:
		return fmt.Errorf("states %d bytes of memory; correct it", g.Memory)
	case len(g.Disks) == 0:
		return errors.New("describes no hard disk; create such a guest with 'virtlvm guest create NAME --pxe'")
	case len(g.Disks) > maxDisks || len(g.NICs) > maxNICs:
		return fmt.Errorf("has more than %d disks or %d network interfaces; remove some", maxDisks, maxNICs)
	case len(g.Dropped) > maxDropped:
		return fmt.Errorf("has more than %d settings that cannot be imported, beginning with %s; remove some", maxDropped, g.Dropped[0])
	}
	g.Cores, g.Threads = max(g.Cores, 1), max(g.Threads, 1)
	if all := max(g.CPUs, g.MaxCPUs); g.Cores > all || g.Threads > all || all%(g.Cores*g.Threads) != 0 {
		g.drop("the CPU topology, which does not fit %d CPUs", g.CPUs)
		g.Cores, g.Threads = 1, 1
	}
	if g.SecureBoot = g.SecureBoot && g.UEFI; g.UEFI {
		g.drop(lostVariables)
	}
	if g.TPM {
		g.drop("the content of the TPM (BitLocker will ask for its recovery key)")
	}
	g.completeIdentity()
	if err := g.completeDisks(); err != nil {
		return err
	}
	return g.completeMACs()
}

// serialNumber is what libvirt accepts for a disk.
var serialNumber = regexp.MustCompile(`^[\w .+-]{0,36}$`)

func (g *Guest) completeIdentity() {
	canonical := func(text, what string) string {
		id, err := uuid.Parse(strings.NewReplacer(" ", "", "-", "", "{", "", "}", "").Replace(text))
		if err == nil && id != uuid.Nil() && id != uuid.Max() {
			return id.String()
		} else if text != "" {
			g.drop("%s", what)
		}
		return ""
	}
	g.UUID, g.GenID = canonical(g.UUID, "the BIOS UUID"), canonical(g.GenID, "the value of the generation ID")
	g.Serial = printable(g.Serial)
	for i, d := range g.Disks {
		if !serialNumber.MatchString(d.Serial) {
			g.Disks[i].Serial = ""
			g.drop("the serial number of disk %d, so its name in /dev/disk/by-id changes", i+1)
		}
	}
}

func (g *Guest) completeMACs() error {
	for i, nic := range g.NICs {
		if nic.VLAN < 0 || nic.VLAN > maxVLAN || slices.ContainsFunc(nic.Trunk, func(id int) bool { return id < 1 || id > maxVLAN }) {
			return fmt.Errorf("gives interface %d a VLAN that is not a number from 1 to %d; correct it", i+1, maxVLAN)
		}
		if nic.MAC == "" {
			continue
		}
		mac, err := net.ParseMAC(nic.MAC)
		if err != nil || len(mac) != 6 || mac[0]&1 != 0 {
			return fmt.Errorf("has the invalid MAC address %q; correct or remove it", nic.MAC)
		}
		if slices.ContainsFunc(g.NICs[:i], func(other NIC) bool { return other.MAC == mac.String() }) {
			return fmt.Errorf("has the MAC address %s twice; correct or remove one", mac)
		}
		g.NICs[i].MAC = mac.String()
	}
	return nil
}

// isWindows judges the name of an operating system. Windows keeps the real-time clock in local time.
func isWindows(os string) bool {
	os = strings.ToLower(os)
	return strings.HasPrefix(os, "win") || strings.HasPrefix(os, "longhorn") || strings.Contains(os, "windows")
}

// checkArchitecture refuses the names that VMware and VirtualBox give to operating systems for Arm.
func checkArchitecture(os string) error {
	if lower := strings.ToLower(os); strings.HasPrefix(lower, "arm") || strings.Contains(lower, "_arm") {
		return fmt.Errorf("describes a guest for Arm (%q); only x86 guests can be imported", os)
	}
	return nil
}

// number returns 0 for anything but a number.
func number(text string) int {
	n, _ := strconv.ParseInt(text, 10, 32) //nolint:errcheck // an absent value counts as 0
	return int(n)
}

// scale multiplies a quantity by its unit. It fails for a negative, zero or overflowing result.
func scale(quantity string, unit int64) (int64, bool) {
	n, err := strconv.ParseInt(strings.TrimSpace(quantity), 10, 64)
	return n * unit, err == nil && n > 0 && unit > 0 && n <= (1<<62)/unit
}
