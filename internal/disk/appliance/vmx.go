package appliance

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"virtlvm/internal/base/limit"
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

// parseSettings reads a .vmx or .vmsd file.
func (g *Guest) parseSettings(text string) (settings, error) {
	s := g.newSettings("")
	if err := limit.Lines(text, maxLines); err != nil {
		return s, exceeded(err)
	}
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		m := settingLine.FindStringSubmatch(line)
		if m == nil {
			return s, fmt.Errorf(`is truncated or damaged: line %d is not of the form key = "value"; correct it`, i+1)
		}
		value, _, _ := strings.Cut(m[2]+m[3], `"`) // a comment may contain quotes; a value escapes them
		value = escapedByte.ReplaceAllStringFunc(clip(value, longestValue), func(escape string) string {
			b, _ := strconv.ParseUint(escape[1:], 16, 8) //nolint:errcheck // the pattern admits only digits
			return string([]byte{byte(b)})
		})
		if !s.add(m[1], value) {
			return s, fmt.Errorf("sets %q to a second value in line %d; remove one of them", m[1], i+1)
		}
	}
	return s, nil
}

// vmxConfig is a .vmx file.
type vmxConfig struct{ settings }

func parseVMX(text string) (g Guest, err error) {
	var s vmxConfig
	switch s.settings, err = g.parseSettings(text); {
	case err != nil:
		return g, err
	case s.peek("encryption.data") != "" && s.get("memsize") == "":
		return g, errors.New("is encrypted; decrypt the guest in VMware first")
	case s.get("checkpoint.vmstate") != "":
		return g, errors.New("is suspended; resume it and shut it down")
	case s.get("cleanshutdown") != "" && !s.on("cleanshutdown"):
		return g, errors.New("is still running, was copied while it ran, or has crashed; shut it down in VMware, or remove the line cleanShutdown to import it as after a power failure")
	}
	g.Name, g.Windows = s.get("displayname"), isWindows(s.get("guestos"))
	g.UUID, g.Serial = s.identity()
	var memory int
	if err := s.numbers(map[string]*int{"numvcpus": &g.CPUs, "cpuid.corespersocket": &g.Cores, "memsize": &memory}); err != nil {
		return g, err
	}
	g.CPUs, g.Memory = cmp.Or(g.CPUs, 1), int64(memory)<<20
	g.addVMwareSettings(s.settings)
	devices := s.devices()
	for _, device := range devices {
		if err := s.addDevice(device); err != nil {
			return g, err
		}
		if len(g.Disks) > maxDisks { // complete refuses it
			break
		}
	}
	s.dropBootOrder(devices)
	s.dropUnread(vmwareRules...)
	return g, checkArchitecture(s.get("guestos"))
}

// list splits a value at commas.
func (s vmxConfig) list(key string) []string {
	return strings.Fields(strings.ReplaceAll(s.lower(key), ",", " "))
}

// dropBootOrder names the entries of the boot order that addDevice has not used.
func (s vmxConfig) dropBootOrder(devices []string) {
	for _, entry := range s.list("bios.bootorder") {
		if !slices.Contains([]string{"hdd", "cdrom", "floppy"}, entry) && (!nicName.MatchString(entry) || !slices.Contains(devices, entry)) {
			s.guest.drop("the boot device %s", printable(entry))
		}
	}
	disks := s.list("bios.hddorder")
	if len(disks) > 0 && !slices.ContainsFunc(s.guest.Disks, func(d Disk) bool { return d.Boot }) {
		s.guest.drop("the boot device %s", printable(disks[0]))
	}
	if len(disks) > 1 {
		s.guest.drop(laterBootDisks)
	}
}

// devices returns the devices that are present: drives by bus and address, then network cards by number, then the rest.
func (s vmxConfig) devices() (names []string) {
	for _, key := range s.keys() {
		if name, found := strings.CutSuffix(key, ".present"); found && s.on(key) {
			names = append(names, name)
		} else if found {
			s.skip(name)
		}
	}
	position := map[string]string{}
	for _, name := range names {
		position[name] = fmt.Sprintf("9 %4d %s", len(name), name)
		if m := driveName.FindStringSubmatch(name); m != nil {
			position[name] = fmt.Sprintf("%d %3s %3s", slices.Index([]string{"scsi", "nvme", "sata", "ide"}, m[1]), m[2], m[3])
		}
	}
	slices.SortFunc(names, func(a, b string) int { return strings.Compare(position[a], position[b]) })
	return names
}

func (s vmxConfig) addDevice(name string) error {
	g := s.guest
	g.HasSATA = g.HasSATA || strings.HasPrefix(name, "sata")
	switch drive := driveName.FindStringSubmatch(name); {
	case drive != nil:
		return s.addDrive(name, drive[1], drive[1]+drive[2])
	case nicName.MatchString(name):
		nic, order := s.nic(name), s.list("bios.bootorder")
		if i := slices.Index(order, name); i >= 0 && slices.Contains(order[:i], "hdd") {
			g.drop(lateNetworkBoot)
		} else {
			nic.Boot = i >= 0
		}
		g.NICs = append(g.NICs, nic)
	case strings.HasPrefix(name, "nvdimm") && strings.Contains(name, ":"):
		g.need("persistent memory (%s)", printable(name))
	case strings.HasPrefix(name, "sharedfolder") && s.on(name+".enabled"):
		g.need("a directory of its host (%s)", printable(name))
	case strings.HasPrefix(name, "pcipassthru"):
		s.dropDevice(name, "the device "+printable(name))
		g.drop(passedThroughDisks)
	case !builtIn.MatchString(name):
		s.dropDevice(name, "the device "+printable(name))
	}
	return nil
}

// dropDevice names a device instead of its keys.
func (s vmxConfig) dropDevice(name, what string) {
	s.guest.drop("%s", what)
	s.skip(name)
}

func (s vmxConfig) addDrive(name, bus, controller string) error {
	g, kind, file := s.guest, s.lower(name+".devicetype"), s.get(name+".filename")
	switch {
	case strings.Contains(kind, "cdrom") || extension(file) == ".iso":
		s.dropDevice(name, "the CD-ROM drive "+name)
		return nil
	case strings.Contains(kind, "passthru") && extension(file) != ".vmdk":
		g.need("a passed-through SCSI device (%s)", name)
		return nil
	case s.off(controller + ".present"):
		s.dropDevice(name, fmt.Sprintf("the disk %s (%q), whose controller is absent", name, file))
		return nil
	case extension(file) != ".vmdk":
		return fmt.Errorf("has the drive %s, whose file %q is not a VMDK image; remove it from the guest", name, file)
	}
	s.oneOf(name+".devicetype", "disk scsi-harddisk ata-harddisk plaindisk")
	d := Disk{Boot: cmp.Or(s.list("bios.hddorder")...) == name, ref: reference{name: file, format: imagefile.VMDK}}
	if d.Controller = map[string]Controller{"ide": IDE, "sata": SATA, "nvme": NVMe}[bus]; bus == "scsi" {
		d.Controller = scsiController(cmp.Or(s.get(controller+".virtualdev"), "buslogic"))
	}
	if mode := s.lower(name + ".mode"); strings.Contains(mode, "nonpersistent") {
		g.drop("the nonpersistent mode of %s", name)
	} else {
		s.oneOf(name+".mode", "persistent")
	}
	disk, wholeBus := s.oneOf(name+".sharing", "none multi-writer"), s.lower(controller+".sharedbus")
	if disk == "multi-writer" || cmp.Or(wholeBus, "none") != "none" {
		g.drop("the sharing of %s with other guests", name)
	}
	g.Disks = append(g.Disks, d)
	return nil
}

func (s vmxConfig) nic(name string) NIC {
	model, mac := "vlance", s.first(name+".generatedaddress", name+".address")
	if strings.HasSuffix(s.get("guestos"), "-64") {
		model = "e1000"
	}
	if s.oneOf(name+".addresstype", "static generated vpx") == "static" {
		mac = s.get(name + ".address")
	}
	nic := NIC{Model: nicModel(cmp.Or(s.get(name+".virtualdev"), model)), MAC: mac, Down: s.off(name + ".startconnected")}
	named := s.first(name+".networkname", name+".dvs.portgroupid", name+".opaquenetwork.id", name+".vnet")
	s.oneOf(name+".connectiontype", "bridged custom nat hostonly pvn")
	switch kind := s.lower(name + ".connectiontype"); kind {
	case "", "custom", "bridged":
		nic.Network = cmp.Or(named, "bridged")
		nic.Private = isPrivate(nic.Network) || kind != "bridged" && isPrivate(s.get(name+".vnet"))
	default:
		nic.Network, nic.Private = kind, isPrivate(kind)
	}
	return nic
}

// isPrivate judges the names that VMware and VirtualBox give to isolated networks.
func isPrivate(network string) bool {
	return slices.Contains([]string{"hostonly", "host-only", "internal", "intnet", "pvn", "vmnet1"}, strings.ToLower(path.Base(strings.TrimSpace(network))))
}

// identity returns the UUID and serial number as the guest sees them. From hardware version 13 on, it reads the first three
// fields of the UUID as little-endian.
func (s vmxConfig) identity() (id, serial string) {
	raw, _ := hex.DecodeString(strings.NewReplacer(" ", "", "-", "").Replace(s.get("uuid.bios"))) //nolint:errcheck // the length is checked
	if len(raw) != 16 {
		return s.get("uuid.bios"), s.get("serialnumber")
	}
	if number(s.get("virtualhw.version")) >= 13 {
		for _, field := range [][]byte{raw[:4], raw[4:6], raw[6:8]} {
			slices.Reverse(field)
		}
	}
	return hex.EncodeToString(raw), cmp.Or(s.get("serialnumber"), "VMware-"+s.get("uuid.bios"))
}
