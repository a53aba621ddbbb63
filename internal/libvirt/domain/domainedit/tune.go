package domainedit

import (
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"github.com/beevik/etree"
	"golang.org/x/sys/unix"

	"virtlvm/internal/libvirt/platform"
)

// DefaultCache is the default maximum size of the L2 cache of an image in QEMU.
const DefaultCache = 32 << 20

// TableRatio is the size of a disk divided by that of its L2 tables, in the large images that virtlvm creates.
const TableRatio = 8192

// MetadataCache returns the cache for L2 tables of a size, or 0 if the default suffices. QEMU allocates it at once but
// fills it on demand, so it must be smaller than the memory of the host.
func MetadataCache(tables int64) int64 {
	const mebibyte, refcounts = 1 << 20, 4 << 20
	var host unix.Sysinfo_t
	if tables <= DefaultCache || unix.Sysinfo(&host) != nil {
		return 0
	}
	limit := int64(1) << (bits.Len64(host.Totalram*uint64(host.Unit)/3*2) - 1) // a power of two, so that similar hosts agree
	return (min(tables, limit)+mebibyte-1)/mebibyte*mebibyte + refcounts
}

// Tuning selects the disks of a definition that get virtlvm's settings. A setting that a disk already has is kept.
type Tuning struct {
	// Caches contains the MetadataCache of each selected disk, by target.
	Caches map[string]int64 `json:"caches,omitempty"`
	// Version2 lists the disks with a qcow2 image of version 2, for which QEMU refuses discard_no_unref.
	Version2 []string `json:"version2,omitempty"`
	// CacheOnly leaves all other settings alone.
	CacheOnly bool `json:"cache_only,omitempty"`
	// Thread gives the guest an I/O thread if it has none.
	Thread bool `json:"thread,omitempty"`
	// PossibleRisk withholds discard settings from the selected disks. A whole definition needs none, because package definition
	// applies it.
	PossibleRisk platform.DiscardRisk `json:"possible_risk,omitempty"`
	// KnownRisk removes discard settings from all disks.
	KnownRisk platform.DiscardRisk `json:"known_risk,omitempty"`
}

// Tuned returns a definition with the settings, and the names of those that it has added, by disk target.
func Tuned(definition []byte, t Tuning) (tuned []byte, added map[string][]string, _ error) {
	doc, err := read(definition)
	if err != nil {
		return nil, nil, err
	}
	added = t.apply(doc.Root())
	tuned, err = doc.WriteToBytes()
	return tuned, added, err
}

// TunedDisk returns a <disk> element with the settings that it would get within a definition.
func TunedDisk(definition []byte, target, element string, cache int64, version2 bool) (string, error) {
	t := Tuning{Caches: map[string]int64{target: cache}}
	if version2 {
		t.Version2 = []string{target}
	}
	doc, err := WithDrives(definition, map[string]string{target: element}, true)
	if err == nil {
		doc, _, err = Tuned(doc, t)
	}
	if err != nil {
		return "", err
	}
	all, err := Drives(doc)
	return all[target], err
}

func (t Tuning) apply(root *etree.Element) map[string][]string {
	added := map[string][]string{}
	for _, disk := range root.FindElements("devices/disk") {
		removeRisky(disk, t.KnownRisk)
		if _, selected := t.Caches[targetOf(disk)]; selected {
			if names := t.tune(root, disk); len(names) > 0 {
				added[targetOf(disk)] = names
			}
		}
	}
	return added
}

// tune is the one place that chooses the settings of a disk; docs/reference/storage.md gives the reasons. It sets no number of
// queues, because QEMU's default follows the number of CPUs.
func (t Tuning) tune(root, disk *etree.Element) (added []string) {
	if setCache(disk, t.Caches[targetOf(disk)]) {
		added = append(added, "metadata cache")
	}
	set := func(wanted bool, e *etree.Element, key, value, name string) {
		if wanted && !t.CacheOnly && child(e, "driver").SelectAttr(key) == nil {
			child(e, "driver").CreateAttr(key, value)
			added = append(added, name)
		}
	}
	has := func(path string) bool { return disk.FindElement(path) != nil }
	ordinary := disk.SelectAttrValue("device", "disk") == "disk"
	set(true, disk, "cache", "none", "direct I/O")
	set(has("driver[@cache='none']") || has("driver[@cache='directsync']"), disk, "io", "native", "native I/O")
	mayUnmap := t.PossibleRisk < platform.UnmapRisk || !has("driver[@type='qcow2']")
	set(mayUnmap && ordinary && !shareable(disk) && !has(".//encryption"), disk, "discard", "unmap", "discard")
	// A merge can make a backing image the top one, and libvirt refuses this setting for a raw image.
	version3 := has("driver[@type='qcow2']") && !has(".//format[@type='raw']") && !slices.Contains(t.Version2, targetOf(disk))
	unmaps := has("driver[@discard='unmap']") && !has("readonly")
	mayKeepClusters := t.PossibleRisk == platform.NoRisk && keepsClusters(root)
	set(version3 && unmaps && mayKeepClusters, disk, "discard_no_unref", "on", "discard without fragmentation")
	if device := threadedDevice(root, disk); ordinary && device != nil {
		thread := ioThread(root, t.Thread)
		set(thread != "" && device.FindElement("driver/iothreads") == nil, device, "iothread", thread, "I/O thread")
	}
	return added
}

// keepsClusters reports whether the machine type requires QEMU 8.1, the first with discard-no-unref.
func keepsClusters(root *etree.Element) bool {
	var machine string
	if e := root.FindElement("os/type"); e != nil {
		machine = e.SelectAttrValue("machine", "")
	}
	version, rhel := strings.CutPrefix(machine[strings.LastIndexByte(machine, '-')+1:], "rhel")
	var major, minor int
	_, _ = fmt.Sscanf(version, "%d.%d", &major, &minor) //nolint:errcheck // an unknown type counts as old
	return major*100+minor >= map[bool]int{false: 801, true: 904}[rhel]
}

// threadedDevice returns the virtio device that serves a disk, or nil.
func threadedDevice(root, disk *etree.Element) *etree.Element {
	if disk.FindElement("target[@bus='virtio']") != nil {
		return disk
	}
	if address := disk.SelectElement("address"); address != nil && disk.FindElement("target[@bus='scsi']") != nil {
		for _, e := range root.FindElements("devices/controller[@model='virtio-scsi']") {
			if e.SelectAttrValue("index", "0") == address.SelectAttrValue("controller", "0") {
				return e
			}
		}
	}
	return nil
}

// ioThread returns the ID of a guest's first I/O thread, or "".
func ioThread(root *etree.Element, create bool) string {
	if e := root.FindElement("iothreadids/iothread"); e != nil {
		return e.SelectAttrValue("id", "")
	}
	if e := root.SelectElement("iothreads"); e == nil || e.Text() == "0" {
		if !create {
			return ""
		}
		child(root, "iothreads").SetText("1")
	}
	return "1"
}

// cacheOf returns the largest metadata cache within an element.
func cacheOf(e *etree.Element) (size int64) {
	for _, limit := range e.FindElements(".//metadata_cache/max_size") {
		size = max(size, bytesOf(limit, "b"))
	}
	return size
}

// bytesOf reads an element with a binary unit.
func bytesOf(e *etree.Element, unit string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSpace(e.Text()), 10, 64) //nolint:errcheck // an absent value counts as 0
	return n << (10 * max(0, strings.IndexByte("bkmgt", strings.ToLower(e.SelectAttrValue("unit", unit) + "b")[0])))
}

// setCache gives each qcow2 image of a disk at least that cache.
func setCache(disk *etree.Element, size int64) (raised bool) {
	for _, image := range formatsOf(disk) {
		if image.SelectAttrValue("type", "") == "qcow2" && cacheOf(image) < size {
			limit := child(child(image, "metadata_cache"), "max_size")
			limit.CreateAttr("unit", "bytes")
			limit.SetText(strconv.FormatInt(size, 10))
			raised = true
		}
	}
	return raised
}
