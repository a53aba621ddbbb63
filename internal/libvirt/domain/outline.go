package domain

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Outline is what a <domain> document says apart from its storage. Unlike Parse, ReadOutline accepts any devices.
type Outline struct {
	Name   string
	Memory int64 // bytes that are plugged
	// HugePages is set if huge pages back the memory.
	HugePages bool
	// Pages has the bytes of memory in pages of each size that the document specifies, by that size in bytes.
	Pages map[int64]int64
	UEFI  bool
	// Loader and NVRAMTemplate are paths, and empty if libvirt chooses them at the start.
	Loader, NVRAMTemplate string
	NVRAMFormat           string // empty without a Loader
	// EnrolledKeys is "yes" or "no" if the document asks libvirt for firmware with or without the keys of Secure Boot.
	EnrolledKeys  string
	Arch, Machine string
	// Ports are the TCP and UDP ports on which character devices listen.
	Ports []string
}

// ReadOutline reads a <domain> document.
func ReadOutline(doc []byte) (Outline, error) {
	var dom *element
	d, err := newDocument(doc)
	if err == nil {
		err = d.root(func(e xml.StartElement) (err error) {
			dom, err = d.element(e)
			return err
		})
	}
	if err != nil {
		return Outline{}, fmt.Errorf("cannot read <domain> document: %w", err)
	}
	o := Outline{
		Memory:    pluggedMemory(dom),
		HugePages: dom.first("memoryBacking/hugepages") != nil, Pages: sizedPages(dom),
		UEFI:   dom.get("os@firmware") == "efi" || dom.get("os/loader@type") == "pflash",
		Loader: dom.get("os/loader"), NVRAMTemplate: cmp.Or(dom.get("os/nvram@template"), dom.get("os/varstore@template")),
	}
	o.Arch = dom.get("os/type@arch")
	o.Machine = dom.get("os/type@machine")
	for _, feature := range dom.all("os/firmware/feature") {
		if feature.get("@name") == "enrolled-keys" {
			o.EnrolledKeys = feature.get("@enabled")
		}
	}
	for _, source := range dom.all("devices/*/source") {
		if port := source.get("@service"); source.get("@mode") == "bind" && port != "" && !slices.Contains(o.Ports, port) {
			o.Ports = append(o.Ports, port)
		}
	}
	if name := dom.first("name"); name != nil {
		o.Name = string(name.content) // with its white space
	}
	if o.Loader != "" {
		o.NVRAMFormat = cmp.Or(dom.get("os/nvram@format"), dom.get("os/loader@format"), "raw")
	}
	return o, nil
}

// pluggedMemory leaves out the unrequested part of a virtio-mem device, which <memory> includes.
func pluggedMemory(dom *element) int64 {
	memory := bytesAt(dom, "memory")
	for _, device := range dom.all("devices/memory") {
		if device.get("@model") == "virtio-mem" {
			memory -= bytesAt(device, "target/size") - bytesAt(device, "target/requested")
		}
	}
	return max(memory, 0)
}

// sizedPages returns Outline.Pages. A <page> with a node set backs those NUMA cells, and one without the rest of the memory. It leaves
// out a memory module that chooses its own pages.
func sizedPages(dom *element) map[int64]int64 {
	pages := dom.all("memoryBacking/hugepages/page")
	if len(pages) == 0 {
		return nil
	}
	rest := pluggedMemory(dom)
	for _, device := range dom.all("devices/memory") {
		if device.first("source") != nil {
			rest -= bytesAt(device, "target/size")
		}
	}

	amounts := map[int64]int64{}
	var sizeOfRest int64
	for _, page := range pages {
		size := attributeBytes(page, "@size")
		if page.get("@nodeset") == "" {
			sizeOfRest = size
			continue
		}
		for position, cell := range dom.all("cpu/numa/cell") {
			id, unnumbered := strconv.Atoi(cell.get("@id"))
			if unnumbered != nil {
				id = position
			}
			if inSet(page.get("@nodeset"), id) {
				amounts[size] += attributeBytes(cell, "@memory")
				rest -= attributeBytes(cell, "@memory")
			}
		}
		if dom.first("cpu/numa/cell") == nil { // libvirt accepts node 0 for the whole guest
			sizeOfRest = size
		}
	}
	if sizeOfRest != 0 {
		amounts[sizeOfRest] += max(rest, 0)
	}
	return amounts
}

// inSet reports whether a list such as "0-3,8,^2" has a number.
func inSet(set string, number int) (found bool) {
	for part := range strings.SplitSeq(strings.ReplaceAll(set, " ", ""), ",") {
		span, isExcluded := strings.CutPrefix(part, "^")
		from, to, _ := strings.Cut(span, "-")
		low, lowErr := strconv.Atoi(from)
		high, highErr := strconv.Atoi(cmp.Or(to, from))
		if lowErr == nil && highErr == nil && low <= number && number <= high {
			found = !isExcluded
		}
	}
	return found
}

// attributeBytes reads a size whose unit is in another attribute of the element.
func attributeBytes(e *element, attribute string) int64 {
	size, _ := strconv.ParseInt(e.get(attribute), 10, 64) //nolint:errcheck // an absent value counts as 0
	return MemoryBytes(size, e.get("@unit"))
}

func bytesAt(e *element, path string) int64 {
	size, _ := strconv.ParseInt(e.get(path), 10, 64) //nolint:errcheck // an absent value counts as 0
	return MemoryBytes(size, e.get(path+"@unit"))
}
