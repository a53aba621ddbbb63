package domainedit

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/beevik/etree"

	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/domain"
)

const nvram = "nvram"

// checkDevices refuses writable storage and host resources that the new guest would share with the old one.
func (g Guest) checkDevices(root *etree.Element, old *domain.Domain) error {
	for _, e := range root.FindElements("devices/disk[source]") {
		if _, replaced := g.Disks[targetOf(e)]; !replaced && !shareable(e) {
			return fmt.Errorf("both guests would write disk %s (type %s); detach it, or mark it read-only or shareable", targetOf(e), e.SelectAttrValue("type", "file"))
		}
	}
	for _, d := range old.Disks {
		if d.Role == model.RoleWritable && !d.Drive() && !g.separates(d) {
			return fmt.Errorf("both guests would write %s (device %s); remove the device from the source first", d.Source, d.Target)
		}
	}
	for _, device := range []struct{ path, name string }{
		{"os/nvram[@type='network']", "NVRAM on network storage"},
		{"devices/tpm/backend[@type='passthrough']", "host TPM"},
		{"devices/tpm/backend[@type='external']", "external TPM"},
		{"devices/hostdev[@type='scsi']", "SCSI host device"},
		{"devices/hostdev[@type='scsi_host']", "SCSI host adapter"},
		{"devices/interface/target[@managed='no']", "unmanaged tap device"},
	} {
		if slices.ContainsFunc(root.FindElements(device.path), func(e *etree.Element) bool { return !shareable(e) }) {
			return fmt.Errorf("both guests would use the same %s; remove the device from the source first", device.name)
		}
	}
	return nil
}

// separates reports whether the new guest gets its own state for a device other than a disk.
func (g Guest) separates(d domain.Disk) bool {
	if d.Device == nvram || d.Device == "varstore" {
		_, replaced := g.Disks[d.Target]
		return replaced && d.Device == nvram || isFile(d.Source.Path)
	}
	return slices.Contains([]string{"tpm", "pstore", "chardev", "log", "audio"}, d.Device)
}

func shareable(e *etree.Element) bool {
	return e.SelectAttrValue("device", "") == "cdrom" ||
		slices.ContainsFunc([]string{"readonly", "shareable", "transient[@shareBacking='yes']"}, func(path string) bool { return e.FindElement(path) != nil })
}

func targetOf(disk *etree.Element) string { return child(disk, "target").SelectAttrValue("dev", "") }

// child returns a child element, which it creates if necessary.
func child(e *etree.Element, name string) *etree.Element {
	if found := e.SelectElement(name); found != nil {
		return found
	}
	return e.CreateElement(name)
}

func (g Guest) setDisks(root *etree.Element) {
	for _, e := range root.FindElements("devices/disk") {
		if d, replaced := g.Disks[targetOf(e)]; replaced {
			child(e, "driver").CreateAttr("type", d.Format)
			d.setSource(e)
			Tuning{Caches: map[string]int64{targetOf(e): MetadataCache(d.Size / TableRatio)}}.tune(root, e)
		}
	}
	for _, e := range root.FindElements("os/nvram") {
		if d, replaced := g.Disks[nvram]; replaced {
			e.SetText("")
			d.setSource(e)
		}
	}
}

// setSource keeps the children of <source>, such as <encryption>.
func (d Disk) setSource(e *etree.Element) {
	e.CreateAttr("type", "block")
	source := child(e, "source")
	for _, attr := range []string{"file", "pool", "volume", "mode", "index"} {
		source.RemoveAttr(attr)
	}
	source.CreateAttr("dev", d.Device)
	if !d.SameChain {
		remove(e, "backingStore")
	}
}

// renameFiles gives the guest its own variable store, log files and listening sockets.
func (g Guest) renameFiles(root *etree.Element, oldName string) {
	for _, e := range root.FindElements("os/nvram") {
		e.SetText(g.rename(strings.TrimSpace(e.Text()), oldName))
	}
	for path, attr := range map[string]string{
		"os/nvram/source":                 "file",
		"os/varstore":                     "path",
		"devices/*[@type='file']/source":  "path",
		"devices//source[@mode='bind']":   "path",
		"devices//source[@mode='server']": "path",
		"devices//log":                    "file",
		"devices/interface/backend":       "logFile",
		"devices/audio":                   "path",
		"devices/graphics":                "socket",
		"devices/graphics/listen":         "socket",
	} {
		for _, e := range root.FindElements(path) {
			if a := e.SelectAttr(attr); a != nil {
				a.Value = g.rename(a.Value, oldName)
			}
		}
	}
}

// rename returns a different path in the same directory.
func (g Guest) rename(path, oldName string) string {
	if !isFile(path) {
		return path
	}
	dir, file := filepath.Split(path)
	if rest, named := strings.CutPrefix(file, oldName); named && g.Name != oldName && strings.IndexAny(rest+".", "._-") == 0 {
		return dir + g.Name + rest
	}
	return dir + g.Name + "_" + file
}

func isFile(path string) bool {
	return path != "" && (!strings.HasPrefix(path, "/dev/") || strings.HasPrefix(path, "/dev/shm/"))
}
