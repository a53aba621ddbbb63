package rpc

import (
	"context"

	"github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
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
		doc, err := snapshot.Marshal()
		if err == nil {
			_, err = l.DomainSnapshotCreateXML(dom, doc, uint32(flags))
		}
		return err
	})
}
