package appliance

import (
	"regexp"
	"strings"
)

// Proxmox has no option for the size of sectors, so its users pass QEMU "-set device.DISK.PROPERTY=N" for one disk, or
// "-global DRIVER.PROPERTY=N" for all on a bus.
var (
	sectorArgument = regexp.MustCompile(`(?:^|\s)--?(?:set\s+['"]?device\.(\w+)|global\s+['"]?([\w-]+))` +
		`\.(logical|physical)_block_size=(\w+)['"]?`)
	busOfDriver = map[string]string{"scsi-hd": "scsi", "virtio-blk-pci": "virtio", "virtio-blk-device": "virtio", "ide-hd": "ide"}
)

// sectors returns the sizes that the setting args gives a disk.
func (c proxmoxConfig) sectors(key, bus string) (layout Layout) {
	if bus == "sata" {
		bus = "ide"
	}
	sizes := map[string]*int{"logical": &layout.LogicalSector, "physical": &layout.PhysicalSector}
	for _, m := range sectorArgument.FindAllStringSubmatch(c.peek("args"), -1) {
		disk, driver, size := m[1], m[2], sizes[m[3]]
		isDefault := busOfDriver[driver] == bus && *size == 0
		if disk == key || isDefault {
			*size = layoutNumber(m[4])
		}
	}
	return layout
}

var (
	proxmoxShare       = regexp.MustCompile(`^virtiofs\d+$`)
	proxmoxPassthrough = regexp.MustCompile(`^(hostpci|usb)\d+$`)
)

// needOthers finds the storage that is not among the drives.
func (c proxmoxConfig) needOthers() {
	others := strings.Fields(sectorArgument.ReplaceAllString(c.peek("args"), " "))
	if len(others) == 0 {
		c.get("args")
	}
	for _, argument := range others {
		c.guest.needArgument(strings.Trim(argument, `'"`))
	}

	for _, key := range c.keys() {
		if proxmoxShare.MatchString(key) {
			c.guest.need("a directory of its host (%s)", key)
		}
		if c.isPassedThrough(key) {
			c.guest.drop(passedThroughDisks)
		}
	}
}

// isPassedThrough is false for the USB ports that SPICE redirects.
func (c proxmoxConfig) isPassedThrough(key string) bool {
	return proxmoxPassthrough.MatchString(key) && c.peek(key) != "" && !strings.Contains(c.peek(key), "spice")
}
