package appliance

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"virtlvm/internal/disk/imagefile"
)

var (
	settingLine = regexp.MustCompile(`^([^\s="]+)\s*=\s*(?:"(.*)"|([^\s"#]*))\s*(?:#.*)?$`)
	escapedByte = regexp.MustCompile(`\|[[:xdigit:]]{2}`)
	driveName   = regexp.MustCompile(`^(scsi|nvme|sata|ide)(\d{1,2}):(\d{1,3})$`)
	nicName     = regexp.MustCompile(`^ethernet(\d{1,2})$`)
	// builtIn are the devices that every imported guest has in some form, and those that only connect others.
	builtIn = regexp.MustCompile(`^(pcibridge\d+|hpet0|svga|(scsi|nvme|sata|ide)\d+|usb(_xhci)?:\d+|vtpm)$`)
)

// settings are the keys, in lower case, and values of a .vmx or .vmsd file.
type settings map[string]string

func parseSettings(text string) (settings, error) {
	s := settings{}
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		m := settingLine.FindStringSubmatch(line)
		if m == nil {
			return nil, fmt.Errorf(`is truncated or damaged: line %d is not of the form key = "value"; correct it`, i+1)
		}
		value, _, _ := strings.Cut(m[2]+m[3], `"`) // a comment may contain quotes; a value escapes them
		key, value := strings.ToLower(m[1]), escapedByte.ReplaceAllStringFunc(value, func(escape string) string {
			b, _ := strconv.ParseUint(escape[1:], 16, 8)
			return string([]byte{byte(b)})
		})
		if earlier, found := s[key]; found && !strings.EqualFold(earlier, value) {
			return nil, fmt.Errorf("sets %q to a second value in line %d; remove one of them", m[1], i+1)
		}
		s[key] = value
	}
	return s, nil
}

func (s settings) lower(key string) string { return strings.ToLower(s[key]) }
func (s settings) on(key string) bool {
	return slices.Contains([]string{"true", "yes", "1"}, s.lower(key))
}
func (s settings) off(key string) bool { return s[key] != "" && !s.on(key) }

func parseVMX(text string) (g Guest, err error) {
	s, err := parseSettings(text)
	switch {
	case err != nil:
		return g, err
	case s["encryption.data"] != "" && s["memsize"] == "":
		return g, errors.New("is encrypted; decrypt the guest in VMware first")
	case s["checkpoint.vmstate"] != "":
		return g, errors.New("is suspended; resume it and shut it down")
	case s.off("cleanshutdown"):
		return g, errors.New("is still running, was copied while it ran, or has crashed; shut it down in VMware, or remove the line cleanShutdown to import it as after a power failure")
	}
	g = Guest{
		Name: s["displayname"], UEFI: s.lower("firmware") == "efi", SecureBoot: s.on("uefi.secureboot.enabled"),
		TPM: s.on("vtpm.present"), LocalTime: isWindows(s["guestos"]) && s["rtc.difffromutc"] != "0",
		Windows: isWindows(s["guestos"]),
	}
	g.UUID, g.Serial = s.identity()
	var memory int
	for key, to := range map[string]*int{"numvcpus": &g.CPUs, "cpuid.corespersocket": &g.Cores, "memsize": &memory} {
		n, err := strconv.ParseInt(cmp.Or(strings.TrimSpace(s[key]), "0"), 10, 32)
		if err != nil {
			return g, fmt.Errorf("sets %s to %q, which is not a number; correct it", key, s[key])
		}
		*to = int(n)
	}
	g.CPUs, g.Memory = cmp.Or(g.CPUs, 1), int64(memory)<<20
	for _, device := range s.devices() {
		if err := s.addDevice(&g, device); err != nil {
			return g, err
		}
	}
	s.dropSettings(&g)
	return g, checkArchitecture(s["guestos"])
}

// devices returns the devices that are present: drives by bus and address, then network cards by number, then the rest.
func (s settings) devices() (names []string) {
	for key := range s {
		if name, found := strings.CutSuffix(key, ".present"); found && s.on(key) {
			names = append(names, name)
		}
	}
	position := func(name string) string {
		if m := driveName.FindStringSubmatch(name); m != nil {
			return fmt.Sprintf("%d %3s %3s", slices.Index([]string{"scsi", "nvme", "sata", "ide"}, m[1]), m[2], m[3])
		}
		return fmt.Sprintf("9 %4d %s", len(name), name)
	}
	slices.SortFunc(names, func(a, b string) int { return strings.Compare(position(a), position(b)) })
	return names
}

func (s settings) addDevice(g *Guest, name string) error {
	g.HasSATA = g.HasSATA || strings.HasPrefix(name, "sata")
	switch drive := driveName.FindStringSubmatch(name); {
	case drive != nil:
		return s.addDrive(g, name, drive[1], drive[1]+drive[2])
	case nicName.MatchString(name):
		nic := s.nic(name)
		early, late, _ := strings.Cut(strings.ReplaceAll(s.lower("bios.bootorder"), " ", "")+",", "hdd")
		if nic.Boot = strings.Contains(early, name+","); strings.Contains(late, name+",") {
			g.drop(lateNetworkBoot)
		}
		g.NICs = append(g.NICs, nic)
	case !builtIn.MatchString(name):
		g.drop("the device %s", printable(name))
	}
	return nil
}

func (s settings) addDrive(g *Guest, name, bus, controller string) error {
	kind, file := s.lower(name+".devicetype"), s[name+".filename"]
	switch {
	case strings.Contains(kind, "cdrom") || extension(file) == ".iso":
		g.drop("the CD-ROM drive %s", name)
		return nil
	case strings.Contains(kind, "passthru") && extension(file) != ".vmdk":
		g.drop("the SCSI device %s", name)
		return nil
	case s.off(controller + ".present"):
		g.drop("the disk %s (%q), whose controller is absent", name, file)
		return nil
	case extension(file) != ".vmdk":
		return fmt.Errorf("has the drive %s, whose file %q is not a VMDK image; remove it from the guest", name, file)
	}
	first, _, _ := strings.Cut(s.lower("bios.hddorder"), ",")
	d := Disk{Boot: strings.TrimSpace(first) == name, ref: reference{name: file, format: imagefile.VMDK}}
	if d.Controller = map[string]Controller{"ide": IDE, "sata": SATA, "nvme": NVMe}[bus]; bus == "scsi" {
		d.Controller = scsiController(cmp.Or(s[controller+".virtualdev"], "buslogic"))
	}
	if strings.Contains(s.lower(name+".mode"), "nonpersistent") {
		g.drop("the nonpersistent mode of %s", name)
	}
	if s.lower(name+".sharing") == "multi-writer" || cmp.Or(s.lower(controller+".sharedbus"), "none") != "none" {
		g.drop("the sharing of %s with other guests", name)
	}
	g.Disks = append(g.Disks, d)
	return nil
}

func (s settings) nic(name string) NIC {
	model, mac := "vlance", cmp.Or(s[name+".generatedaddress"], s[name+".address"])
	if strings.HasSuffix(s["guestos"], "-64") {
		model = "e1000"
	}
	if s.lower(name+".addresstype") == "static" {
		mac = s[name+".address"]
	}
	network := s.lower(name + ".connectiontype")
	if network == "" || network == "custom" || network == "bridged" {
		network = cmp.Or(s[name+".networkname"], s[name+".dvs.portgroupid"], s[name+".opaquenetwork.id"], s[name+".vnet"], "bridged")
	}
	return NIC{Model: nicModel(cmp.Or(s[name+".virtualdev"], model)), MAC: mac, Network: network, Down: s.off(name + ".startconnected"), Private: isPrivate(network)}
}

// isPrivate judges the names that VMware and VirtualBox give to isolated networks.
func isPrivate(network string) bool {
	return slices.Contains([]string{"hostonly", "host-only", "internal", "intnet", "pvn", "vmnet1"}, strings.ToLower(path.Base(strings.TrimSpace(network))))
}

// identity returns the UUID and serial number as the guest sees them. From hardware version 13 on, it reads the first three
// fields of the UUID as little-endian.
func (s settings) identity() (id, serial string) {
	raw, _ := hex.DecodeString(strings.NewReplacer(" ", "", "-", "").Replace(s["uuid.bios"]))
	if len(raw) != 16 {
		return s["uuid.bios"], ""
	}
	if number(s["virtualhw.version"]) >= 13 {
		for _, field := range [][]byte{raw[:4], raw[4:6], raw[6:8]} {
			slices.Reverse(field)
		}
	}
	return hex.EncodeToString(raw), cmp.Or(s["serialnumber"], "VMware-"+s["uuid.bios"])
}

// droppedSettings are the settings that a guest or its administrator would miss, by the pattern of their keys.
var droppedSettings = []struct {
	keys *regexp.Regexp
	what string
}{
	{regexp.MustCompile(`^vm\.genid$`), "the value of the generation ID"},
	{regexp.MustCompile(`^annotation$`), "the annotation"},
	{regexp.MustCompile(`^guestinfo\.`), "the guestinfo variables"},
	{regexp.MustCompile(`^sched\.(cpu|mem)\.(min|max|affinity)$`), "the reservations and limits"},
	{regexp.MustCompile(`^((vcpu|mem)\.hotadd|(cpu|memory)hotaddenabled)$`), "hot-adding of CPUs and memory"},
	{regexp.MustCompile(`^(vhv\.enable|nestedhvenabled)$`), "the setting for nested virtualization"},
	{regexp.MustCompile(`^mks\.enable3d$`), "3D graphics"},
	{regexp.MustCompile(`^disk\.enableuuid$`), "the serial numbers of the disks"},
	{regexp.MustCompile(`^remotedisplay\.vnc\.enabled$`), "the VNC settings"},
}

func (s settings) dropSettings(g *Guest) {
	for _, key := range slices.Sorted(maps.Keys(s)) {
		for _, d := range droppedSettings {
			if d.keys.MatchString(key) && !slices.Contains([]string{"", "0", "-1", "false", "all", "unlimited"}, s.lower(key)) {
				g.drop("%s", d.what)
			}
		}
	}
}
