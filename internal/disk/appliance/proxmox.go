package appliance

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/storage"
)

var (
	proxmoxLine   = regexp.MustCompile(`^([a-z][\w.-]*)\s*:\s*(.*)$`)
	proxmoxDevice = regexp.MustCompile(`^(virtio|scsi|sata|ide|net)(\d{1,2})$`)
)

// proxmoxKnown are the keys that are imported, or that the guest does not see.
const proxmoxKnown = "name memory cores sockets vcpus bios machine ostype localtime smbios1 vmgenid scsihw boot bootdisk " +
	"efidisk0 tpmstate0 agent meta digest arch tablet serial0 rng0"

// proxmoxConfig is the current configuration in a file of /etc/pve/qemu-server; see qm.conf(5).
type proxmoxConfig map[string]string

// options splits a value. The part without a name has the key "".
func (c proxmoxConfig) options(key string) settings {
	all := settings{}
	for part := range strings.SplitSeq(c[key], ",") {
		name, value, named := strings.Cut(strings.TrimSpace(part), "=")
		if !named {
			name, value = "", name
		}
		all[name] = cmp.Or(all[name], value)
	}
	return all
}

func (g *Guest) readProxmoxLines(text string) (proxmoxConfig, error) {
	c := proxmoxConfig{}
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		switch m := proxmoxLine.FindStringSubmatch(line); {
		case line == "":
		case line[0] == '#':
			g.drop("the notes") // they often contain passwords
		case line[0] == '[':
			g.drop("the snapshots and pending changes")
			delete(c, "parent")
			return c, nil
		case m == nil:
			return nil, fmt.Errorf("is not a Proxmox configuration, or is damaged: line %d is not of the form key: value; correct it", i+1)
		case c[m[1]] != "" && c[m[1]] != m[2]:
			return nil, fmt.Errorf("sets %s to a second value in line %d; remove one of them", m[1], i+1)
		default:
			c[m[1]] = m[2]
		}
	}
	return c, nil
}

func unescape(text string) string {
	plain, _ := url.PathUnescape(text)
	return cmp.Or(plain, text)
}

func parseProxmox(text string) (g Guest, _ error) {
	c, err := g.readProxmoxLines(text)
	switch {
	case err != nil:
		return g, err
	case c["lock"] != "" || c["vmstate"] != "":
		return g, fmt.Errorf("is locked (%s); let that operation end, shut the guest down in Proxmox, and copy the file again", printable(cmp.Or(c["lock"], "suspended")))
	case c["rootfs"] != "":
		return g, errors.New("describes a container; only virtual machines can be imported")
	case cmp.Or(c["arch"], "x86_64") != "x86_64":
		return g, fmt.Errorf("describes a guest for %q; only x86 guests can be imported", c["arch"])
	}
	c.setMachine(&g)
	keys := slices.SortedFunc(maps.Keys(c), func(a, b string) int { return cmp.Compare(proxmoxPosition(a), proxmoxPosition(b)) })
	boot := c.bootOrder(keys)
	for _, key := range keys {
		switch m := proxmoxDevice.FindStringSubmatch(key); {
		case m != nil && m[1] == "net":
			err = c.addInterface(&g, key, slices.Contains(boot, key))
		case m != nil:
			err = c.addDrive(&g, key, m[1], slices.Contains(boot, key))
		case !slices.Contains(strings.Fields(proxmoxKnown), key) && (c[key] != "0" || key == "acpi"):
			g.drop("the setting %s", key)
		}
		if err != nil {
			return g, err
		}
	}
	return g, nil
}

func proxmoxPosition(key string) string {
	if m := proxmoxDevice.FindStringSubmatch(key); m != nil {
		return fmt.Sprintf("%02d %2s", strings.Index("virtio scsi sata ide net", m[1]), m[2])
	}
	return key
}

func (c proxmoxConfig) setMachine(g *Guest) {
	g.Name = c["name"]
	g.Cores = number(cmp.Or(c["cores"], "1"))
	if g.CPUs = g.Cores * number(cmp.Or(c["sockets"], "1")); number(c["vcpus"]) > 0 {
		g.CPUs, g.Cores = number(c["vcpus"]), min(g.Cores, number(c["vcpus"]))
	}
	g.Memory = int64(number(cmp.Or(c.options("memory")["current"], c.options("memory")[""], "512"))) << 20
	g.UEFI, g.SecureBoot, g.TPM = c["bios"] == "ovmf", c.options("efidisk0").on("pre-enrolled-keys"), c["tpmstate0"] != ""
	g.Q35, g.Windows = strings.Contains(c["machine"], "q35"), strings.HasPrefix(c["ostype"], "w")
	g.LocalTime = settings(c).on("localtime") || g.Windows && c["localtime"] == ""
	if len(c["vmgenid"]) > 1 { // 0 and 1 stand for none and a new one
		g.GenID = c["vmgenid"]
	}
	smbios := c.options("smbios1")
	if g.UUID, g.Serial = smbios["uuid"], smbios["serial"]; smbios.on("base64") {
		serial, _ := base64.StdEncoding.DecodeString(g.Serial)
		g.Serial = string(serial)
	}
	smbios.dropOptions(g, "smbios1", "uuid serial base64")
}

// dropOptions names the options that are set and not among the known ones.
func (s settings) dropOptions(g *Guest, of, known string) {
	for _, name := range slices.Sorted(maps.Keys(s)) {
		if name != "" && s[name] != "0" && !slices.Contains(strings.Fields(known), name) {
			g.drop("the option %s of %s", printable(name), of)
		}
	}
}

// bootOrder returns the boot devices up to the first hard disk.
func (c proxmoxConfig) bootOrder(keys []string) []string {
	boot := c.options("boot")
	order := strings.Split(boot["order"], ";")
	if boot["order"] == "" {
		order = strings.Fields(strings.NewReplacer("c", cmp.Or(c["bootdisk"], cmp.Or(keys...))+" ", "n", "net0 ", "d", "", "a", "").Replace(cmp.Or(boot["legacy"], boot[""], "c")))
	}
	for i, key := range order {
		if !strings.HasPrefix(key, "net") && c.options(key)["media"] != "cdrom" {
			return order[:i+1]
		}
	}
	return order
}

func (c proxmoxConfig) addInterface(g *Guest, key string, boot bool) (err error) {
	o := c.options(key)
	nic := NIC{Model: cmp.Or(o["model"], o[""]), MAC: o["macaddr"], Network: cmp.Or(o["bridge"], "user"), Private: o["bridge"] == "", Down: o.on("link_down"), Boot: boot}
	for name, value := range o {
		if name != "macaddr" && strings.Count(value, ":") > 1 { // MODEL=MAC
			nic.Model, nic.MAC = name, value
		}
	}
	if tag, tagged := o["tag"]; tagged {
		nic.VLAN = cmp.Or(number(tag), -1)
	}
	if o["trunks"] != "" {
		if nic.Trunk, err = ParseVLANs(o["trunks"]); err != nil {
			return fmt.Errorf("has invalid trunks on %s: %w; correct them", key, err)
		}
	}
	if o.dropOptions(g, key, "model macaddr bridge link_down tag trunks "+nic.Model); !boot && strings.Contains(c["boot"], key) {
		g.drop(lateNetworkBoot)
	}
	nic.Model = nicModel(nic.Model)
	g.NICs = append(g.NICs, nic)
	return nil
}

func (c proxmoxConfig) addDrive(g *Guest, key, bus string, boot bool) error {
	o := c.options(key)
	volume := cmp.Or(o["file"], o["volume"], o[""])
	g.HasSATA = g.HasSATA || bus == "sata"
	switch {
	case strings.Contains(volume, "-cloudinit"):
		g.drop("the cloud-init drive %s, from which the guest may take its network configuration", key)
		return nil
	case o["media"] == "cdrom" || extension(volume) == ".iso":
		if g.drop("the CD-ROM drive %s", key); boot && volume != "none" {
			g.drop(bootMedium)
		}
		return nil
	case volume == "":
		return fmt.Errorf("names no volume for %s; correct it", key)
	}
	d := Disk{Boot: boot, ReadOnly: o.on("ro"), Serial: unescape(o["serial"]), ref: reference{name: volume, format: cmp.Or(o["format"], imagefile.FormatByName(volume), storage.Raw)}}
	if digits := strings.TrimRight(o["size"], "KMGT"); digits != "" {
		if size, ok := scale(digits, libvirtUnit(cmp.Or(o["size"][len(digits):], "b"))); ok {
			d.Capacity = size
		}
	}
	model := strings.TrimSuffix(strings.TrimSuffix(c["scsihw"], "-single"), "-pci")
	d.Controller = cmp.Or(map[string]Controller{"ide": IDE, "sata": SATA, "virtio": Virtio}[bus], map[string]Controller{"": LSI53C895A, "lsi": LSI53C895A}[model], scsiController(model))
	o.dropOptions(g, key, "file volume format size ro serial media iothread discard cache aio backup replicate")
	g.Disks = append(g.Disks, d)
	return nil
}

func (s *reading) readProxmox(ctx context.Context) error {
	content, err := s.content(ctx, s.Descriptor)
	if err = cmp.Or(err, s.parse(content, parseProxmox)); err != nil {
		return err
	}
	for i, d := range s.Disks { // a copy can have another format
		for _, format := range []string{storage.Raw, storage.Qcow2} {
			if id, name := splitVolume(d.ref.name); s.Storages[id] == "" && !slices.Contains(s.dir.names, path.Base(name)) && slices.Contains(s.dir.names, path.Base(name)+"."+format) {
				s.Disks[i].ref = reference{name: d.ref.name + "." + format, format: format}
			}
		}
	}
	return cmp.Or(s.inspect(ctx, s.findVolume), s.checkDistinct())
}

// splitVolume splits STORAGE:NAME. A path has no storage.
func splitVolume(volume string) (id, name string) {
	if id, name, found := strings.Cut(volume, ":"); found && !path.IsAbs(volume) {
		return id, name
	}
	return "", volume
}

// findVolume finds a volume in the directory that its storage is mapped to, or else beside the configuration.
func (s *reading) findVolume(volume string) (f hostfile.File, err error) {
	id, name := splitVolume(volume)
	if dir := s.Storages[id]; dir != "" && isLocal(name) && s.External != nil {
		for _, candidate := range []string{name, "images/" + name, path.Base(name)} {
			if f, err = s.External(path.Join(dir, candidate)); api.KindOf(err) != api.KindNotFound {
				break
			}
		}
		return f, err
	}
	if f, err = s.dir.find(s.Descriptor, path.Base(name)); api.KindOf(err) == api.KindNotFound {
		err = invalid("%s names the disk %q; copy it to %s, or map its storage with --storage %s=DIR", s.Descriptor.Path, volume, path.Join(s.dir.path, printable(path.Base(name))), printable(cmp.Or(id, "NAME")))
	}
	return f, err
}
