package rpc

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/beevik/etree"

	"virtlvm/internal/libvirt/domain/domainedit"
)

// DiskSource is a block device, a file or a storage pool volume.
type DiskSource struct {
	Path         string
	Pool, Volume string
	// Format is "raw" or "qcow2". An empty format matches any and changes nothing.
	Format string
}

// String is for messages.
func (s DiskSource) String() string {
	if s.Pool != "" {
		return s.Pool + "/" + s.Volume
	}
	return s.Path
}

// isDevice reports whether a new source is declared as a block device rather than as a file.
func isDevice(path string) bool { return strings.HasPrefix(path, "/dev/") }

// parseXML returns a tree to edit. A round trip through libvirtxml would drop whatever that library does not know.
func parseXML(doc []byte) (*etree.Document, error) {
	tree := etree.NewDocument()
	tree.WriteSettings = etree.WriteSettings{CanonicalText: true, CanonicalAttrVal: true} // preserves escaped white space
	if err := tree.ReadFromBytes(doc); err != nil {
		return nil, fmt.Errorf("cannot parse the XML of the guest: %w", err)
	}
	return tree, nil
}

// child and attr ignore names with a prefix, which etree's selectors would match. e may be nil.
func child(e *etree.Element, tag string) *etree.Element {
	if e == nil {
		return nil
	}
	return e.FindElement(tag + "[namespace-prefix()='']")
}

func attr(e *etree.Element, key string) string {
	if e != nil {
		if i := slices.IndexFunc(e.Attr, named(key)); i >= 0 {
			return e.Attr[i].Value
		}
	}
	return ""
}

func named(keys ...string) func(etree.Attr) bool {
	return func(a etree.Attr) bool { return a.Space == "" && slices.Contains(keys, a.Key) }
}

// diskElements finds a disk in a <domain>, or in the definitions within a <domainsnapshot>.
func diskElements(tree *etree.Document, target string) []*etree.Element {
	all := slices.Concat(tree.FindElements("domain/devices/disk"), tree.FindElements("domainsnapshot/*/devices/disk"))
	return slices.DeleteFunc(all, func(disk *etree.Element) bool { return attr(child(disk, "target"), "dev") != target })
}

// findDisk returns the <disk> element of a target, and its document.
func findDisk(doc []byte, target string) (*etree.Document, *etree.Element, error) {
	tree, err := parseXML(doc)
	if err != nil {
		return nil, nil, err
	}
	found := diskElements(tree, target)
	if len(found) == 0 {
		return nil, nil, fmt.Errorf("it has no disk %s", target)
	}
	return tree, found[0], nil
}

// replaceSource returns the <disk> element of a target with a new source and format. Everything else is preserved.
func replaceSource(doc []byte, target string, from, to DiskSource) ([]byte, error) {
	tree, disk, err := findDisk(doc, target)
	if err == nil {
		err = replace(disk, from, to)
	}
	if err != nil {
		return nil, err
	}
	element := etree.NewDocumentWithRoot(disk)
	element.WriteSettings = tree.WriteSettings
	return element.WriteToBytes()
}

// ReplaceSources returns the whole document, with the disk changed in each definition that has it at from. If there is
// none, it returns doc itself.
func ReplaceSources(doc []byte, target string, from, to DiskSource) []byte {
	tree, err := parseXML(doc)
	if err != nil {
		return doc
	}
	for _, disk := range diskElements(tree, target) {
		if replace(disk, from, to) == nil {
			doc, _ = tree.WriteToBytes() //nolint:errcheck // a buffer never fails
		}
	}
	return doc
}

func replace(disk *etree.Element, from, to DiskSource) error {
	source, driver := child(disk, "source"), child(disk, "driver")
	from.Format = ""
	if current := locationOf(source); current != from || current == (DiskSource{}) {
		return fmt.Errorf("the source of disk %s is %q, not %q", attr(child(disk, "target"), "dev"), current, from)
	}
	if to.Format != "" && to.Format != cmp.Or(attr(driver, "type"), "raw") {
		if driver == nil {
			return errors.New("the disk has no <driver> element in which to set the format")
		}
		driver.CreateAttr("type", to.Format)
		domainedit.FitFormats(disk)
	}
	setLocation(source, to)
	return nil
}

func locationOf(source *etree.Element) DiskSource {
	return DiskSource{Path: cmp.Or(attr(source, "dev"), attr(source, "file")), Pool: attr(source, "pool"), Volume: attr(source, "volume")}
}

// setLocation changes a <source> and the type of its parent. A path is that of a copy, and a pool volume the same image.
func setLocation(source *etree.Element, to DiskSource) {
	source.Attr = slices.DeleteFunc(source.Attr, named("dev", "file", "pool", "volume"))
	kind, key := "file", "file"
	switch {
	case to.Pool != "":
		source.Parent().CreateAttr("type", "volume")
		source.CreateAttr("pool", to.Pool)
		source.CreateAttr("volume", to.Volume)
		return
	case isDevice(to.Path):
		kind, key = "block", "dev"
	}
	domainedit.Relabel(source)
	source.Attr = slices.DeleteFunc(source.Attr, named("mode")) // of a pool volume
	source.Parent().CreateAttr("type", kind)
	source.CreateAttr(key, to.Path)
}
