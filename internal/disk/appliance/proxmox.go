package appliance

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/base/limit"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/storage"
)

var (
	proxmoxLine   = regexp.MustCompile(`^([a-z][\w.-]*)\s*:\s*(.*)$`)
	proxmoxDevice = regexp.MustCompile(`^(virtio|scsi|sata|ide|net)(\d{1,2})$`)
	cloudInitName = regexp.MustCompile(`(^|[:/])(vm-\d+-)?cloudinit(\.\w+)?$`)
)

// What the guest does not see or gets in any case, and features that are turned off.
var (
	proxmoxHarmless = harmless(`meta digest (acpi|kvm|reboot|tablet)=1 serial0=socket rng0=(source=)?/dev/urandom vga=std
		(numa|onboot|autostart|template|freeze|tdf|cpulimit|keephugepages|migrate_speed)=0`)
	proxmoxDriveHarmless = harmless(`(iothread|replicate|shared|detect_zeroes)=[01] discard=on|ignore aio=native|threads|io_uring
		cache=none|writeback|writethrough|directsync|unsafe (ssd|snapshot|scsiblock|.?bps.*|iops.*)=0`)
)

// proxmoxConfig is the current configuration in a file of /etc/pve/qemu-server; see qm.conf(5).
type proxmoxConfig struct{ settings }

// options splits a value. The part without a name has the key "".
func (c proxmoxConfig) options(key string) settings {
	all := c.guest.newSettings(key)
	for part := range strings.SplitSeq(c.get(key), ",") {
		name, value, named := strings.Cut(strings.TrimSpace(part), "=")
		if !named {
			name, value = "", name
		}
		if name+value != "" {
			all.addFirst(strings.TrimSpace(name), value)
		}
	}
	return all
}

func (g *Guest) readProxmoxLines(text string) (proxmoxConfig, error) {
	c := proxmoxConfig{g.newSettings("")}
	if err := limit.Lines(text, maxLines); err != nil {
		return c, exceeded(err)
	}
	options := 0
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		if !strings.HasPrefix(line, "#") {
			options += strings.Count(line, ",") + strings.Count(line, ";")
			if err := cmp.Or(atMost(len(line), maxLine, "bytes in a line"), atMost(options, maxOptions, "options")); err != nil {
				return c, err
			}
		}
		switch m := proxmoxLine.FindStringSubmatch(line); {
		case line == "":
		case line[0] == '#':
			g.drop("the notes") // they often contain passwords
		case line[0] == '[':
			g.drop("the snapshots and pending changes")
			c.get("parent")
			return c, nil
		case m == nil:
			return c, fmt.Errorf("is not a Proxmox configuration, or is damaged: line %d is not of the form key: value; correct it", i+1)
		case !c.add(m[1], m[2]):
			return c, fmt.Errorf("sets %s to a second value in line %d; remove one of them", m[1], i+1)
		}
	}
	return c, nil
}

func unescape(text string) string {
	plain, _ := url.PathUnescape(text) //nolint:errcheck // invalid text stays as it is
	return cmp.Or(plain, text)
}

func parseProxmox(text string) (g Guest, _ error) {
	c, err := g.readProxmoxLines(text)
	switch {
	case err != nil:
		return g, err
	case c.first("lock", "vmstate") != "":
		return g, fmt.Errorf("is locked (%s); let that operation end, shut the guest down in Proxmox, and copy the file again",
			printable(cmp.Or(c.get("lock"), "suspended")))
	case c.get("rootfs") != "":
		return g, errors.New("describes a container; only virtual machines can be imported")
	case cmp.Or(c.get("arch"), "x86_64") != "x86_64":
		return g, fmt.Errorf("describes a guest for %q; only x86 guests can be imported", c.get("arch"))
	}
	if err := c.setSize(); err != nil {
		return g, err
	}
	c.setMachine()
	c.setIdentity()
	devices := slices.DeleteFunc(c.keys(), func(key string) bool { return !proxmoxDevice.MatchString(key) })
	slices.SortFunc(devices, func(a, b string) int { return cmp.Compare(proxmoxPosition(a), proxmoxPosition(b)) })
	boot := c.bootOrder(devices)
	for _, key := range devices {
		if m := proxmoxDevice.FindStringSubmatch(key); m[1] == "net" {
			err = c.addInterface(key, slices.Contains(boot, key))
		} else {
			err = c.addDrive(key, m[1], number(m[2]), slices.Contains(boot, key))
		}
		if err != nil {
			return g, err
		}
	}
	c.get("scsihw") // it does not matter without SCSI disks
	c.needOthers()
	c.dropUnread(proxmoxHarmless)
	return g, nil
}

func proxmoxPosition(key string) string {
	m := proxmoxDevice.FindStringSubmatch(key)
	return fmt.Sprintf("%02d %2s", strings.Index("virtio scsi sata ide net", m[1]), m[2])
}

func (c proxmoxConfig) setSize() error {
	g, memory := c.guest, c.options("memory")
	sockets, plugged, megabytes := cmp.Or(c.count("smp"), 1), 0, 512
	g.Cores = 1
	if err := c.numbers(map[string]*int{"cores": &g.Cores, "sockets": &sockets, "vcpus": &plugged}); err != nil {
		return err
	}
	if err := memory.numbers(map[string]*int{"": &megabytes, "current": &megabytes}); err != nil {
		return err
	}
	g.CPUs = g.Cores * sockets
	g.Memory = int64(megabytes) << 20
	c.setPlugged(plugged)
	c.setCPUWeight()
	memory.dropUnread()
	cpu := c.options("cpu")
	if model := cpu.first("", "cputype"); model != "" {
		g.drop("the CPU model %s (see --cpu)", printable(model))
	}
	cpu.dropUnread(harmless(`hidden=0`))
	return nil
}

var proxmoxMachine = regexp.MustCompile(`^(?:pc|(?:pc-)?(q35)|pc-i440fx)(-\d+\.\d+(?:\.\d+)?(?:\+pve\d+)?(?:\.pxe)?)?$`)

func (c proxmoxConfig) setMachine() {
	g, machine := c.guest, c.options("machine")
	name := cmp.Or(machine.first("", "type"), "pc")
	if m := proxmoxMachine.FindStringSubmatch(name); m == nil {
		g.dropValue("machine", name)
	} else if m[2] != "" {
		g.drop("the version of the machine type %s (see --machine)", name)
	}
	g.Q35 = strings.Contains(name, "q35")
	g.I440FX = !g.Q35
	machine.dropUnread()

	// Guest.complete names the content of these two volumes.
	variables, tpm := c.options("efidisk0"), c.options("tpmstate0")
	g.UEFI, g.SecureBoot = c.oneOf("bios", "seabios ovmf") == "ovmf", variables.on("pre-enrolled-keys")
	if g.TPM = tpm.first("", "file", "volume") != ""; variables.first("", "file", "volume") != "" && !g.UEFI {
		g.drop("efidisk0, which a guest with a BIOS does not use")
	}
	if volume := variables.first("", "file", "volume"); volume != "" {
		g.variables = reference{name: volume, format: cmp.Or(variables.get("format"), imagefile.FormatByName(volume), storage.Raw)}
	}
	variables.dropUnread(harmless(`size format efitype=2m|4m ms-cert`))
	tpm.dropUnread(harmless(`size format version=v2\.0`))

	c.oneOf("ostype", "other wxp w2k w2k3 w2k8 wvista win7 win8 win10 win11 l24 l26 solaris")
	g.Windows = strings.HasPrefix(c.lower("ostype"), "w")
	g.LocalTime, g.Protected = g.flag("localtime", c.get("localtime"), g.Windows), c.on("protection")

	agent := c.options("agent") // every guest gets the channel
	agent.on("")
	agent.on("enabled")
	agent.dropUnread(harmless(`type=virtio fstrim_cloned_disks=0 (freeze-fs|freeze-fs-on-backup|guest-fsfreeze)=1`))
}

func (c proxmoxConfig) setIdentity() {
	g, smbios := c.guest, c.options("smbios1")
	g.Name = c.get("name")
	if id := c.get("vmgenid"); id != "0" && id != "1" { // none, and a new one
		g.GenID = id
	}
	if g.UUID, g.Serial = smbios.get("uuid"), smbios.get("serial"); smbios.on("base64") {
		serial, err := base64.StdEncoding.DecodeString(g.Serial)
		if err != nil {
			g.dropValue(smbios.label("serial"), g.Serial)
			serial = nil
		}
		g.Serial = string(serial)
	}
	smbios.dropUnread()
}

// isCDROM also holds for the cloud-init drive.
func (c proxmoxConfig) isCDROM(key string) bool {
	o := c.options(key)
	volume := o.first("file", "volume", "")
	return o.lower("media") == "cdrom" || extension(volume) == ".iso" || cloudInitName.MatchString(volume)
}

// bootOrder returns the boot devices up to the first hard disk, and names the others.
func (c proxmoxConfig) bootOrder(devices []string) (order []string) {
	g, boot := c.guest, c.options("boot")
	defer boot.dropUnread()
	listed := strings.FieldsFunc(boot.get("order"), func(r rune) bool { return r == ';' || r == ' ' })
	if legacy := c.legacyBootOrder(cmp.Or(boot.first("legacy", ""), "c"), devices); len(listed) == 0 {
		listed = legacy
	}
	afterDisk := false
	seen := map[string]bool{}
	for _, key := range listed {
		if seen[key] {
			continue
		}
		seen[key] = true
		switch network := strings.HasPrefix(key, "net"); {
		case !afterDisk && c.isPassedThrough(key):
			g.need("a passed-through boot device (%s)", key)
		case !slices.Contains(devices, key):
			g.drop("the boot device %s", printable(key))
		case !afterDisk:
			order, afterDisk = append(order, key), !network && !c.isCDROM(key)
		case network:
			g.drop(lateNetworkBoot)
		case !c.isCDROM(key):
			g.drop(laterBootDisks)
		}
	}
	return order
}

// legacyBootOrder translates letters for the first hard disk (c), CD drive (d) and interface (n), and the floppy drive (a).
func (c proxmoxConfig) legacyBootOrder(letters string, devices []string) (order []string) {
	first := map[rune]string{}
	for _, key := range slices.Backward(devices) {
		switch {
		case strings.HasPrefix(key, "net"):
			first['n'] = key
		case c.isCDROM(key):
			first['d'] = key
		default:
			first['c'] = key
		}
	}
	if first['c'] = cmp.Or(c.get("bootdisk"), first['c']); strings.Trim(letters, "acdn") != "" {
		c.guest.dropValue("boot", letters)
		letters = "c"
	}
	for _, letter := range letters {
		if first[letter] != "" {
			order = append(order, first[letter])
		}
	}
	return order
}

// macAddress matches the value of the option MODEL=MAC, also if it is mistyped.
var macAddress = regexp.MustCompile(`^\w+([:-]\w+){2,}$`)

func (c proxmoxConfig) addInterface(key string, boot bool) (err error) {
	o := c.options(key)
	nic := NIC{Model: o.first("model", ""), MAC: o.get("macaddr"), Network: cmp.Or(o.get("bridge"), "user"), Boot: boot}
	nic.Private, nic.Down = o.get("bridge") == "", o.on("link_down")
	if o.entries["tag"] != nil {
		nic.VLAN = cmp.Or(number(o.get("tag")), -1)
	}
	if trunks := o.get("trunks"); trunks != "" {
		if nic.Trunk, err = ParseVLANs(trunks); err != nil {
			return fmt.Errorf("has invalid trunks on %s: %w; correct them", key, err)
		}
	}
	for _, name := range o.keys() {
		if nic.Model == "" && !o.entries[name].read && macAddress.MatchString(o.peek(name)) {
			nic.Model, nic.MAC = name, o.get(name)
		}
	}
	nic.Limit = networkLimit(o)
	o.dropUnread(harmless(`(firewall|rate|queues)=0`))
	nic.Model = nicModel(nic.Model)
	c.guest.NICs = append(c.guest.NICs, nic)
	return nil
}

var proxmoxSize = regexp.MustCompile(`^(\d+)(\.\d+)?([KMGT]?)$`)

func (c proxmoxConfig) addDrive(key, bus string, index int, boot bool) error {
	g, o := c.guest, c.options(key)
	volume := o.first("file", "volume", "")
	g.HasSATA = g.HasSATA || bus == "sata"
	switch {
	case cloudInitName.MatchString(volume):
		g.drop("the cloud-init drive %s, from which the guest may take its network configuration", key)
		return nil
	case c.isCDROM(key):
		if g.drop("the CD-ROM drive %s", key); boot && volume != "none" {
			g.drop(bootMedium)
		}
		return nil
	case volume == "":
		return fmt.Errorf("names no volume for %s; correct it", key)
	}
	d := Disk{Boot: boot, ReadOnly: o.on("ro"), NoBackup: o.off("backup"), Serial: cmp.Or(unescape(o.get("serial")), c.defaultID(bus, index))}
	d.ref = reference{name: volume, format: cmp.Or(o.get("format"), imagefile.FormatByName(volume), storage.Raw)}
	if m := proxmoxSize.FindStringSubmatch(o.peek("size")); m != nil { // any other is left unread
		o.get("size")
		if size, ok := scale(m[1], libvirtUnit(cmp.Or(m[3], "b"))); ok {
			d.Capacity = size
		}
	}
	if d.Controller = map[string]Controller{"ide": IDE, "sata": SATA, "virtio": Virtio}[bus]; bus == "scsi" {
		model := strings.TrimSuffix(strings.TrimSuffix(c.get("scsihw"), "-single"), "-pci")
		if d.Controller = scsiController(model); model == "" || model == "lsi" {
			d.Controller = LSI53C895A
		}
	}
	d.Names = Names{WWN: o.get("wwn"), Vendor: o.get("vendor"), Product: o.get("product")}
	if o.get("model") != "" {
		g.drop("the model name of %s, so its name in /dev/disk/by-id changes", key)
	}
	d.Layout = c.sectors(key, bus)
	d.Layout.Cylinders = layoutNumber(o.get("cyls"))
	d.Layout.Heads = layoutNumber(o.get("heads"))
	d.Layout.Sectors = layoutNumber(o.get("secs"))
	d.Layout.Translation = o.oneOf("trans", "none lba auto")
	o.oneOf("media", "disk")
	d.Limit = diskLimit(o)
	o.dropUnread(proxmoxDriveHarmless)
	g.Disks = append(g.Disks, d)
	return nil
}

// defaultID returns the ID of a disk without a serial number, from which the guest derives its name in /dev/disk/by-id. QEMU
// numbers ATA disks by their place: two for each port, beginning with the two ports of i440FX or the six of Q35.
func (c proxmoxConfig) defaultID(bus string, index int) string {
	ata := func(place int) string { return fmt.Sprintf("QM%05d", place+1) }
	switch q35 := c.guest.Q35; {
	case bus == "scsi":
		return fmt.Sprintf("drive-scsi%d", index)
	case bus == "sata" && q35:
		return ata(2 * (6 + index))
	case bus == "sata":
		return ata(2 * (2 + index))
	case bus == "ide" && q35: // Proxmox puts ide0, ide2, ide1 and ide3 on the first four ports
		return ata(2 * (index/2 + index%2*2))
	case bus == "ide":
		return ata(index)
	}
	return ""
}
