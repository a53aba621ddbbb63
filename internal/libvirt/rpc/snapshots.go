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
	snapshots, _, err := l.DomainListAllSnapshots(dom, 1, 0)
	if err != nil {
		return err
	}
	for _, snapshot := range snapshots {
		doc, err := l.DomainSnapshotGetXMLDesc(snapshot, uint32(libvirt.DomainSnapshotXMLSecure))
		if err != nil {
			return err
		}
		updated := ReplaceSources([]byte(doc), target, from, to)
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
