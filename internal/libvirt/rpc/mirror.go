package rpc

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"slices"

	"libvirt.org/go/libvirtxml"
)

// mirrorXML describes the destination of a block copy. libvirt gives a destination only what this document states,
// and puts it into the definition at the pivot, so it starts from the running disk: encryption, security labels and
// cache settings carry over. shallow is set if the disk has a backing chain, which the copy will share.
func mirrorXML(live []byte, target, path, format string, backing ...string) (doc string, shallow bool, err error) {
	disk, err := diskOf(live, target)
	if err != nil {
		return "", false, err
	}
	for b := disk.BackingStore; hasImage(b); b = b.BackingStore {
		shallow, b.Index = true, 0
		if len(backing) > 0 {
			if isDevice(backing[0]) {
				b.Source = relocated(*b.Source, backing[0])
			}
			backing = backing[1:]
		}
	}
	source := relocated(*disk.Source, path)
	source.Encryption = cmp.Or(source.Encryption, disk.Encryption)
	mirror := libvirtxml.DomainDisk{Device: "disk", Source: source, Driver: &libvirtxml.DomainDiskDriver{Name: "qemu", Type: format}}
	if disk.Driver != nil && disk.Driver.Type == format {
		mirror.Driver.MetadataCache = disk.Driver.MetadataCache
	}
	if shallow {
		mirror.BackingStore = disk.BackingStore
	}
	doc, err = mirror.Marshal()
	return doc, shallow, err
}

// relocated returns the source of a copy, which keeps everything except the location and the exemption from labelling.
func relocated(source libvirtxml.DomainDiskSource, path string) *libvirtxml.DomainDiskSource {
	block := libvirtxml.DomainDiskSourceBlock{Dev: path}
	switch {
	case source.Block != nil:
		block.SecLabel = source.Block.SecLabel
	case source.File != nil:
		block.SecLabel = source.File.SecLabel
	case source.Volume != nil:
		block.SecLabel = source.Volume.SecLabel
	}
	block.SecLabel = slices.DeleteFunc(block.SecLabel, func(l libvirtxml.DomainDeviceSecLabel) bool { return l.Relabel == "no" })
	source.Block, source.File, source.Volume, source.Index = &block, nil, nil, 0
	if !isDevice(path) {
		source.Block, source.File = nil, &libvirtxml.DomainDiskSourceFile{File: path, SecLabel: block.SecLabel}
	}
	return &source
}

func hasImage(b *libvirtxml.DomainDiskBackingStore) bool { return b != nil && b.Format != nil }

func diskOf(doc []byte, target string) (libvirtxml.DomainDisk, error) {
	var dom struct {
		Disks []libvirtxml.DomainDisk `xml:"devices>disk"`
	}
	if err := xml.Unmarshal(doc, &dom); err != nil {
		return libvirtxml.DomainDisk{}, err
	}
	for _, d := range dom.Disks {
		if d.Target != nil && d.Target.Dev == target && d.Source != nil {
			return d, nil
		}
	}
	return libvirtxml.DomainDisk{}, fmt.Errorf("the guest has no disk %s", target)
}
