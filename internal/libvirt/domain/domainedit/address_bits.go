package domainedit

import (
	"math/bits"
	"strconv"

	"github.com/beevik/etree"
)

// AddressBits returns the width of the physical addresses that a guest needs, or 0 if the default is enough. That is 40 bits,
// unless the host's CPU is passed through.
func AddressBits(memory int64, cpuMode string) uint {
	const (
		devices = 64 << 30 // PCI windows
		hole    = 1 << 40  // with an AMD CPU, QEMU places the memory of a large guest above this
	)
	if memory+devices <= hole || cpuMode == "host-passthrough" || cpuMode == "maximum" {
		return 0
	}
	return uint(bits.Len64(uint64(hole + memory + devices)))
}

// widenAddresses raises the address width after a change of the memory, its maximum or the CPU.
func widenAddresses(root *etree.Element) {
	memory := bytesOf(at(root, "memory"), "k")
	if limit := root.SelectElement("maxMemory"); limit != nil {
		// QEMU aligns the range for modules to 1 GiB, and reserves that much for the alignment of each.
		gaps := int64(number(limit.SelectAttrValue("slots", ""))) + 1
		memory = bytesOf(limit, "k") + gaps<<30
	}
	needed := AddressBits(memory, attrAt(root, "cpu", "mode"))
	has := number(attrAt(root, "cpu/maxphysaddr", "bits"))
	if int(needed) <= has || attrAt(root, "cpu/maxphysaddr", "mode") == "passthrough" {
		return
	}
	width := child(child(root, "cpu"), "maxphysaddr")
	width.CreateAttr("mode", "emulate")
	width.CreateAttr("bits", strconv.FormatUint(uint64(needed), 10))
}
