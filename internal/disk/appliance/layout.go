package appliance

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
)

// Layout is how a disk presents its content. Partition tables and boot code count in these units. 0 is the default.
type Layout struct {
	LogicalSector, PhysicalSector int // bytes
	Cylinders, Heads, Sectors     int
	Translation                   string // of the geometry by the BIOS: none, lba or auto
}

// HasLargeSectors reports whether a partition table on the disk would be unreadable with the default sectors.
func (l Layout) HasLargeSectors() bool { return l.LogicalSector > defaultSector }

const (
	defaultSector = 512
	largestSector = 2 << 20 // QEMU's limit
)

// check refuses what QEMU would. Its errors follow the name of the disk.
func (l Layout) check() error {
	for _, size := range []int{l.LogicalSector, l.PhysicalSector} {
		isPowerOfTwo := size&(size-1) == 0
		if size != 0 && (size < defaultSector || size > largestSector || !isPowerOfTwo) {
			return fmt.Errorf("a sector size that is not a power of two from %d to %d bytes", defaultSector, largestSector)
		}
	}
	hasGeometry := l.Cylinders != 0 || l.Heads != 0 || l.Sectors != 0
	isComplete := min(l.Cylinders, l.Heads, l.Sectors) > 0
	if hasGeometry && !isComplete {
		return fmt.Errorf("a geometry without valid numbers of cylinders, heads and sectors (%d, %d, %d)", l.Cylinders, l.Heads, l.Sectors)
	}
	return nil
}

// layoutNumber returns 0 for an absent value, and one that check refuses for an invalid one.
func layoutNumber(text string) int {
	if text == "" || text == "0" {
		return 0
	}
	return cmp.Or(number(text), -1)
}

// Names are what a disk reports about itself besides its serial number. They form its names in /dev/disk/by-id.
type Names struct{ WWN, Vendor, Product string }

// What libvirt accepts.
var (
	wwnPattern     = regexp.MustCompile(`^(0x)?[[:xdigit:]]{16}$`)
	vendorPattern  = regexp.MustCompile(`^[ -~]{1,8}$`)
	productPattern = regexp.MustCompile(`^[ -~]{1,16}$`)
)

// completeDisks checks the layouts, and drops the names that libvirt would refuse.
func (g *Guest) completeDisks() error {
	for i := range g.Disks {
		d := &g.Disks[i]
		if err := d.Layout.check(); err != nil {
			return fmt.Errorf("gives disk %d %w; correct it", i+1, err)
		}
		valid := func(what, value string, pattern *regexp.Regexp) string {
			if value == "" || pattern.MatchString(value) {
				return value
			}
			g.drop("the %s of disk %d, so its name in /dev/disk/by-id changes", what, i+1)
			return ""
		}
		d.WWN = valid("WWN", strings.ToLower(d.WWN), wwnPattern)
		d.Vendor = valid("vendor", d.Vendor, vendorPattern)
		d.Product = valid("product name", d.Product, productPattern)
	}
	return nil
}
