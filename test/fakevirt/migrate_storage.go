package fakevirt

import (
	"os"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// Migratable is `virsh dumpxml --migratable`, which omits the backing chains that libvirt has detected.
func (h *Host) Migratable(name string, inactive bool) ([]byte, error) {
	dom, err := h.definition(name)
	if s, runs, _ := h.readStatus(name); runs && (!inactive || err != nil) {
		defined := dom
		dom, err = h.migratable(s.Domain), nil
		if defined != nil && len(disksOf(defined)) == len(disksOf(dom)) {
			for i, d := range disksOf(defined) {
				dom.Devices.Disks[i].BackingStore = d.BackingStore
			}
		}
	}
	if err != nil {
		return nil, err
	}
	text, err := dom.Marshal()
	return []byte(text), err
}

// WithStorage adds the options of a virsh command line that replace and copy disks.
func (o MigrateOptions) WithStorage(argv []string) MigrateOptions {
	for option, value := range map[string]*string{"--xml": &o.XML, "--persistent-xml": &o.PersistentXML, "--migrate-disks": &o.Mirrored} {
		if i := slices.Index(argv, option); i >= 0 {
			*value = argv[i+1]
		}
	}
	o.CopyStorageAll = o.CopyStorageAll || slices.Contains(argv, "--copy-storage-inc")
	return o
}

// replaceDomain reads a document from a file, if one is named.
func replaceDomain(dom **libvirtxml.Domain, file string) error {
	if file == "" {
		return nil
	}
	text, err := os.ReadFile(file)
	*dom = &libvirtxml.Domain{}
	if err != nil {
		return err
	}
	return (*dom).Unmarshal(string(text))
}

// mirrorDisks copies the selected disks byte for byte.
func (m *migration) mirrorDisks() error {
	for i, d := range disksOf(m.out.Domain) {
		if m.o.Mirrored == "" || !slices.Contains(strings.Split(m.o.Mirrored, ","), d.Target.Dev) {
			continue
		}
		data, err := os.ReadFile(m.src.o.Root + Path(d.Source))
		if err == nil {
			err = os.WriteFile(m.dst.o.Root+Path(disksOf(m.xml)[i].Source), data, 0o600)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
