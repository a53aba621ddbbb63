package rpc

import (
	"context"

	"github.com/digitalocean/go-libvirt"
)

// Checkpoints counts the checkpoints of a guest. Their bitmaps reach the image header only when QEMU closes it.
func (v *Virt) Checkpoints(ctx context.Context, uuid string) (int, error) {
	return ask(ctx, v, "list the checkpoints of the guest", uuid, readSockets, func(l *libvirt.Libvirt, dom libvirt.Domain) (int, error) {
		all, _, err := l.DomainListAllCheckpoints(dom, 1, 0)
		return len(all), err
	})
}

// redefineSnapshots updates the copies of the definition in a guest's snapshots. Otherwise a revert would bring back
// the disk's old location.
func redefineSnapshots(l *libvirt.Libvirt, dom libvirt.Domain, target string, from, to DiskSource) error {
	return editSnapshots(l, dom, func(doc []byte) ([]byte, error) { return ReplaceSources(doc, target, from, to), nil })
}

// EditSnapshots changes the metadata of each of libvirt's own snapshots of a guest, which contains its definition.
func (v *Virt) EditSnapshots(ctx context.Context, uuid string, change func([]byte) ([]byte, error)) error {
	return tell(ctx, v, "edit the snapshots of the guest", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		return editSnapshots(l, dom, change)
	})
}

func editSnapshots(l *libvirt.Libvirt, dom libvirt.Domain, change func([]byte) ([]byte, error)) error {
	snapshots, _, err := l.DomainListAllSnapshots(dom, 1, 0)
	if err != nil {
		return err
	}
	for _, snapshot := range snapshots {
		doc, err := l.DomainSnapshotGetXMLDesc(snapshot, uint32(libvirt.DomainSnapshotXMLSecure))
		if err != nil {
			return err
		}
		updated, err := change([]byte(doc))
		if err != nil {
			return err
		}
		if string(updated) == doc {
			continue
		}
		current, err := l.DomainSnapshotIsCurrent(snapshot, 0)
		if err != nil {
			return err
		}
		flags := uint32(libvirt.DomainSnapshotCreateRedefine)
		if current != 0 {
			flags |= uint32(libvirt.DomainSnapshotCreateCurrent)
		}
		if _, err := l.DomainSnapshotCreateXML(dom, string(updated), flags); err != nil {
			return err
		}
	}
	return nil
}
