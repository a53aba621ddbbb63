package appliance

import (
	"cmp"
	"fmt"
)

// domainMemory returns the memory that a libvirt guest sees, or 0. With NUMA cells, libvirt ignores <memory>, and adds up the
// cells and the memory devices.
func domainMemory(root node) (total int64, _ error) {
	add := func(quantity, unit string) error {
		size, ok := scale(quantity, libvirtUnit(cmp.Or(unit, "KiB")))
		if quantity == "0" {
			return nil
		}
		if !ok || size > maxMemory || total > maxMemory {
			return fmt.Errorf("states the invalid memory size %q in units of %q; correct it", quantity, unit)
		}
		total += size
		return nil
	}

	stated := root.at("memory")
	quantity, unit := stated.text(), stated.attr("unit")
	cells := root.all("cpu/numa/cell")
	if len(cells) == 0 && stated.exists() {
		err := add(quantity, unit)
		return total, err
	}
	for _, cell := range cells {
		if err := add(cell.attr("memory"), cell.attr("unit")); err != nil {
			return 0, err
		}
	}
	for _, target := range root.all("devices/memory/target") {
		size := target.at("requested") // of virtio-mem
		if !size.exists() {
			size = target.at("size")
		}
		if err := add(size.text(), size.attr("unit")); err != nil {
			return 0, err
		}
	}
	return total, nil
}
