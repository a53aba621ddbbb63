package domainedit

import "github.com/beevik/etree"

// WithAddedDisk returns a definition with another hard disk, which has no source yet. It is on the bus that the guest uses for such
// a target, at a free address.
func WithAddedDisk(definition []byte, target string) ([]byte, error) {
	hardware, err := ReadHardware(nil, definition)
	if err != nil {
		return nil, err
	}
	disk := etree.NewElement("disk")
	disk.CreateAttr("device", "disk")
	driver := disk.CreateElement("driver")
	driver.CreateAttr("name", "qemu")
	driver.CreateAttr("cache", "none")
	driver.CreateAttr("io", "native")
	place := disk.CreateElement("target")
	place.CreateAttr("dev", target)
	place.CreateAttr("bus", hardware.DiskBus(target))

	element, err := etree.NewDocumentWithRoot(disk).WriteToString()
	if err != nil {
		return nil, err
	}
	return WithDrives(definition, map[string]string{target: element}, false)
}

// WithSources points the disks and the NVRAM of a definition at volumes, by target. It keeps their declared chains and secrets.
func WithSources(definition []byte, disks map[string]Disk) ([]byte, error) {
	doc, err := read(definition)
	if err != nil {
		return nil, err
	}
	withChains := map[string]Disk{}
	for target, d := range disks {
		d.SameChain = true
		withChains[target] = d
	}
	Guest{Disks: withChains}.setDisks(doc.Root())
	return doc.WriteToBytes()
}
