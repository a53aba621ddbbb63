package rpc

import (
	"context"

	"github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// SwitchToOverlays atomically redirects the writes of a running guest to existing, empty overlays, given by disk target.
// targets lists all its drives. libvirt continues the dirty bitmaps in them and keeps no snapshot metadata.
func (v *Virt) SwitchToOverlays(ctx context.Context, uuid string, targets []string, overlays map[string]api.Image) error {
	const flags = libvirt.DomainSnapshotCreateDiskOnly | libvirt.DomainSnapshotCreateNoMetadata | libvirt.DomainSnapshotCreateReuseExt | libvirt.DomainSnapshotCreateAtomic
	snapshot := libvirtxml.DomainSnapshot{Disks: &libvirtxml.DomainSnapshotDisks{}}
	for _, target := range targets {
		disk := libvirtxml.DomainSnapshotDisk{Name: target, Snapshot: "no"}
		if image, ok := overlays[target]; ok {
			disk.Snapshot, disk.Driver = "external", &libvirtxml.DomainDiskDriver{Type: image.Format}
			disk.Source = &libvirtxml.DomainDiskSource{Block: &libvirtxml.DomainDiskSourceBlock{Dev: image.Path}}
			if e := image.Encryption; e.Format != "" {
				disk.Source.Encryption = &libvirtxml.DomainDiskEncryption{Format: e.Format, Engine: "qemu", Secrets: []libvirtxml.DomainDiskSecret{{Type: "passphrase", UUID: e.UUID, Usage: e.Usage}}}
			}
		}
		snapshot.Disks.Disks = append(snapshot.Disks.Disks, disk)
	}
	return tell(ctx, v.patient(), "switch the disks to their overlays", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		live, unread := l.DomainGetXMLDesc(dom, 0)
		if unread != nil {
			return unread
		}
		for _, disk := range snapshot.Disks.Disks {
			if disk.Driver != nil {
				disk.Driver.MetadataCache = cacheFor(l, dom, []byte(live), disk.Name)
				disk.Source.Block.SecLabel = labelsOf([]byte(live), disk.Name)
			}
		}
		doc, err := snapshot.Marshal()
		if err == nil {
			_, err = l.DomainSnapshotCreateXML(dom, doc, uint32(flags))
		}
		return err
	})
}

// labelsOf returns the security labels for an image that becomes the top of a disk. libvirt passes none on.
func labelsOf(live []byte, target string) []libvirtxml.DomainDeviceSecLabel {
	disk, err := diskOf(live, target)
	if err != nil || disk.Source == nil {
		return nil
	}
	return relocated(*disk.Source, "/dev/new").Block.SecLabel
}

// cacheFor returns the metadata cache for a qcow2 image that becomes the top of a disk, or nil. libvirt passes none on.
func cacheFor(l *libvirt.Libvirt, dom libvirt.Domain, live []byte, target string) *libvirtxml.DomainDiskMetadataCache {
	_, capacity, _, _ := l.DomainGetBlockInfo(dom, target, 0)                      //nolint:errcheck // without it, the present cache is kept
	size := int(domainedit.MetadataCache(int64(capacity / domainedit.TableRatio))) //nolint:gosec // far below 2^63
	//nolint:errcheck // without the disk, there is no present cache
	if d, _ := diskOf(live, target); d.Driver != nil && d.Driver.MetadataCache != nil && d.Driver.MetadataCache.MaxSize != nil {
		size = max(size, d.Driver.MetadataCache.MaxSize.Value)
	}
	if size == 0 {
		return nil
	}
	return &libvirtxml.DomainDiskMetadataCache{MaxSize: &libvirtxml.DomainDiskMetadataCacheSize{Unit: "bytes", Value: size}}
}
