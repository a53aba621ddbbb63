package domainedit

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/beevik/etree"
)

// Images answers questions about the actual images of a definition. An answer can take I/O, so Finished asks only where it
// matters. The zero value stands for unknown.
type Images interface {
	// Version2 reports whether the chain of a disk contains a qcow2 image of version 2.
	Version2(target string) bool
	// Cache returns the MetadataCache that a disk is to have at least.
	Cache(target string) int64
	// Created reports whether virtlvm has created the image at a path.
	Created(path string) bool
	// Importing reports whether a disk still reads from the files of another hypervisor.
	Importing(target string) bool
}

// Finished makes the settings of a definition agree with its images and with each other, so that libvirt and QEMU accept
// it. It returns the argument itself if they do.
func Finished(definition []byte, images Images) ([]byte, error) {
	doc, err := read(definition)
	if err != nil {
		return nil, err
	}
	before, _ := doc.WriteToBytes() //nolint:errcheck // a buffer never fails
	root := doc.Root()
	for _, disk := range root.FindElements("devices/disk") {
		finishDisk(root, disk, images)
	}
	reconcileBoot(root)
	after, err := doc.WriteToBytes()
	if bytes.Equal(before, after) {
		return definition, nil
	}
	return after, err
}

func finishDisk(root, disk *etree.Element, images Images) {
	FitFormats(disk)
	driver, target := at(disk, "driver"), attrAt(disk, "target", "dev")
	if driver.SelectAttrValue("discard_no_unref", "") == "on" && (disk.SelectElement("readonly") != nil || images.Version2(target)) {
		driver.RemoveAttr("discard_no_unref")
	}
	if driver.SelectAttrValue("type", "") == "qcow2" {
		setCache(disk, images.Cache(target))
	}
	if thread := driver.SelectAttrValue("iothread", ""); thread != "" && !hasThread(root, thread) {
		driver.RemoveAttr("iothread")
	}
	for _, source := range disk.FindElements(".//source") {
		path := source.SelectAttrValue("dev", source.SelectAttrValue("file", ""))
		if source.FindElement(exemption) != nil && images.Created(path) {
			Relabel(source)
		}
	}
	if files := disk.FindElements(".//backingStore/source[@file]"); len(files) > 0 && images.Importing(target) {
		keepLabels(files)
	}
}

// LabelModels are libvirt's security drivers that change the files of a guest.
func LabelModels() []string { return []string{"dac", "selinux"} }

// keepLabels forbids libvirt to change the owner and the label of each <source>.
func keepLabels(sources []*etree.Element) {
	for _, source := range sources {
		for _, model := range LabelModels() {
			if source.FindElement("seclabel[@model='"+model+"']") != nil {
				continue
			}
			label := source.CreateElement("seclabel")
			label.CreateAttr("model", model)
			label.CreateAttr("relabel", "no")
		}
	}
}

// FitFormats removes from a <disk> the settings that libvirt accepts for qcow2 only, wherever an image has another format.
func FitFormats(disk *etree.Element) {
	for _, format := range formatsOf(disk) {
		if format.SelectAttrValue("type", "") != "qcow2" {
			remove(format, "metadata_cache")
			format.RemoveAttr("discard_no_unref")
		}
	}
}

// Unfit reports whether a status file has discard_no_unref for a disk that a pivot has made raw. libvirt cannot change that in
// a running guest, and refuses the guest's XML when it is migrated or resumed.
func Unfit(status []byte) bool {
	doc, err := read(status)
	return err == nil && domainOf(doc).FindElement("devices/disk/driver[@discard_no_unref='on'][@type='raw']") != nil
}

// formatsOf returns the element that states the format of each image of a disk.
func formatsOf(disk *etree.Element) []*etree.Element {
	return append(disk.SelectElements("driver"), disk.FindElements(".//backingStore/format")...)
}

// Relabel lets libvirt give QEMU access to the <source> of an image that virtlvm has created, which belongs to root.
func Relabel(source *etree.Element) { remove(source, exemption) }

const exemption = "seclabel[@relabel='no']"

// Unlabelled reports whether a definition forbids libvirt to give QEMU access to any of its images.
func Unlabelled(definition []byte) bool {
	doc, err := read(definition)
	return err == nil && slices.ContainsFunc(doc.Root().SelectElements("seclabel"), func(e *etree.Element) bool {
		return e.SelectAttrValue("relabel", "") == "no" && (e.SelectAttrValue("model", "") == "dac" || e.SelectAttrValue("type", "") == "static")
	})
}

// hasThread reports whether a guest has an I/O thread. libvirt gives those that are not listed the lowest free IDs.
func hasThread(root *etree.Element, id string) bool {
	var listed []int
	for _, e := range root.FindElements("iothreadids/iothread") {
		listed = append(listed, number(e.SelectAttrValue("id", "")))
	}
	for next, count := 1, number(at(root, "iothreads").Text()); len(listed) < count; next++ {
		if !slices.Contains(listed, next) {
			listed = append(listed, next)
		}
	}
	return slices.Contains(listed, number(id))
}

// reconcileBoot leaves one kind of boot order, without a number that occurs twice. A conflict comes from a device of another
// definition, so the order in <os> has precedence.
func reconcileBoot(root *etree.Element) {
	if root.FindElement("os/boot") != nil {
		remove(root, "devices/*/boot")
	}
	order := func(boot *etree.Element) int { return number(boot.SelectAttrValue("order", "")) }
	all, last := root.FindElements("devices/*/boot"), 0
	slices.SortStableFunc(all, func(a, b *etree.Element) int { return order(a) - order(b) })
	for _, boot := range all {
		last = max(order(boot), last+1)
		boot.CreateAttr("order", strconv.Itoa(last))
	}
}

// WithBootOrder gives each disk of a definition the place in the boot order that its target has in another one.
func WithBootOrder(definition, from []byte) ([]byte, error) {
	doc, err := read(definition)
	if err != nil {
		return nil, err
	}
	other, err := read(from)
	if err != nil {
		return nil, err
	}
	for _, disk := range doc.Root().FindElements("devices/disk") {
		remove(disk, "boot")
		if was := findDevice(other.Root(), "disk", targetOf(disk)); was != nil && was.SelectElement("boot") != nil {
			disk.AddChild(was.SelectElement("boot").Copy())
		}
	}
	return doc.WriteToBytes()
}
