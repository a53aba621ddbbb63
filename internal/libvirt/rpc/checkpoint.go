package rpc

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"
)

// libvirt reaches a dirty bitmap only through a checkpoint of the same name. The bitmap is stored in the image, but
// the checkpoint's metadata stays on one host and prevents undefining the guest, so it is defined only when needed.

func checkpoint(l *libvirt.Libvirt, dom libvirt.Domain, target, name string, flags libvirt.DomainCheckpointCreateFlags) (libvirt.DomainCheckpoint, error) {
	disks := []libvirtxml.DomainCheckpointDisk{{Name: target, Checkpoint: "bitmap", Bitmap: name}}
	doc, err := (&libvirtxml.DomainCheckpoint{Name: name, CreationTime: "1", Disks: &libvirtxml.DomainCheckpointDisks{Disks: disks}}).Marshal()
	if err != nil {
		return libvirt.DomainCheckpoint{}, err
	}
	return l.DomainCheckpointCreateXML(dom, doc, uint32(flags)) //nolint:gosec // a bit mask
}

// AddBitmap starts to record the writes to a disk of a running guest in a persistent bitmap.
func (v *Virt) AddBitmap(ctx context.Context, uuid, target, name string) error {
	return tell(ctx, v, "add a dirty bitmap to disk "+target, uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		c, err := checkpoint(l, dom, target, name, 0)
		if err != nil {
			return err
		}
		return l.DomainCheckpointDelete(c, libvirt.DomainCheckpointDeleteMetadataOnly)
	})
}

// RemoveBitmap removes a bitmap, if it exists, from every layer of a running guest's disk. QEMU writes to each backing
// image that contains it; backing must list their paths.
func (v *Virt) RemoveBitmap(ctx context.Context, uuid, target, name string, backing ...string) error {
	return v.tellDisk(ctx, fmt.Sprintf("remove the dirty bitmap %s from disk %s", name, target), uuid, target, backing, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		c, err := l.DomainCheckpointLookupByName(dom, name, 0) // a backup has defined its own, and that is slow
		if err != nil || !strings.HasSuffix(name, "-"+target) {
			c, err = checkpoint(l, dom, target, name, libvirt.DomainCheckpointCreateRedefine)
		}
		if err != nil {
			return err
		}
		if err = l.DomainCheckpointDelete(c, 0); err == nil {
			return nil
		}
		if strings.Contains(err.Error(), "not found in backing chain") { // it has no error code of its own
			err = nil
		}
		return errors.Join(err, l.DomainCheckpointDelete(c, libvirt.DomainCheckpointDeleteMetadataOnly))
	})
}

// DefineCheckpoint makes a bitmap available for an incremental backup. It reports false if the bitmap is missing or
// invalid.
func (v *Virt) DefineCheckpoint(ctx context.Context, uuid, target, name string) (bool, error) {
	return ask(ctx, v, "check the dirty bitmap of disk "+target, uuid, writeSockets, func(l *libvirt.Libvirt, dom libvirt.Domain) (bool, error) {
		_, err := checkpoint(l, dom, target, name, libvirt.DomainCheckpointCreateRedefine|libvirt.DomainCheckpointCreateRedefineValidate)
		if hasCode(err, libvirt.ErrCheckpointInconsistent) {
			return false, nil
		}
		return err == nil, err
	})
}

// ChangedSince returns the number of bytes that the bitmap of a defined checkpoint marks as changed.
func (v *Virt) ChangedSince(ctx context.Context, uuid, name string) (int64, error) {
	return ask(ctx, v, "read the size of the dirty bitmap "+name, uuid, writeSockets, func(l *libvirt.Libvirt, dom libvirt.Domain) (int64, error) {
		const flags = uint32(libvirt.DomainCheckpointXMLSize | libvirt.DomainCheckpointXMLNoDomain)
		doc, err := l.DomainCheckpointGetXMLDesc(libvirt.DomainCheckpoint{Name: name, Dom: dom}, flags)
		if err != nil {
			return 0, err
		}
		var c libvirtxml.DomainCheckpoint
		if err := c.Unmarshal(doc); err != nil || c.Disks == nil {
			return 0, err
		}
		var size int64
		for _, d := range c.Disks.Disks {
			size += int64(d.Size) //nolint:gosec // bytes of a disk fit
		}
		return size, nil
	})
}

// ForgetCheckpoints deletes the metadata of the checkpoints whose names have a prefix, and keeps their bitmaps.
func (v *Virt) ForgetCheckpoints(ctx context.Context, uuid, prefix string) error {
	return tell(ctx, v, "delete the checkpoint metadata of the guest", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		all, _, err := l.DomainListAllCheckpoints(dom, 1, 0)
		for _, c := range all {
			if strings.HasPrefix(c.Name, prefix) {
				err = errors.Join(err, l.DomainCheckpointDelete(c, libvirt.DomainCheckpointDeleteMetadataOnly))
			}
		}
		return err
	})
}

// CopyBitmap merges one bitmap into another within the top layer of a disk.
func (v *Virt) CopyBitmap(ctx context.Context, uuid, target, from, to string) error {
	return tell(ctx, v, "copy the dirty bitmap of disk "+target, uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		node, err := topNode(l, dom, target)
		if err != nil {
			return err
		}
		return monitorCommand(l, dom, "block-dirty-bitmap-merge", map[string]any{"node": node, "target": to, "bitmaps": []string{from}})
	})
}

// topNode returns QEMU's name for the top image of a disk.
func topNode(l *libvirt.Libvirt, dom libvirt.Domain, target string) (string, error) {
	doc, err := l.DomainGetXMLDesc(dom, 0)
	if err != nil {
		return "", err
	}
	_, disk, err := findDisk([]byte(doc), target)
	return "libvirt-" + attr(child(disk, "source"), "index") + "-format", err
}

// inconsistentBitmap matches QEMU's refusal, which has no error code of its own.
var inconsistentBitmap = regexp.MustCompile(`Bitmap '(.+)' is inconsistent and cannot be used`)

// despiteInconsistentBitmaps repeats an operation after removing each bitmap for which QEMU refuses it. A crash leaves
// such bitmaps behind. They have missed writes, and QEMU allows nothing but their removal.
func despiteInconsistentBitmaps(do func() error, remove func(name string) error) error {
	removed := map[string]bool{}
	for {
		err := do()
		match := inconsistentBitmap.FindStringSubmatch(fmt.Sprint(err))
		if match == nil || removed[match[1]] {
			return err
		}
		if err := remove(match[1]); err != nil {
			return fmt.Errorf("cannot remove the inconsistent dirty bitmap %s: %w", match[1], err)
		}
		removed[match[1]] = true
	}
}

// removeTopBitmap leaves the backing images alone, unlike RemoveBitmap: other hosts may have them open.
func removeTopBitmap(l *libvirt.Libvirt, dom libvirt.Domain, target, name string) error {
	node, err := topNode(l, dom, target)
	if err != nil {
		return err
	}
	return monitorCommand(l, dom, "block-dirty-bitmap-remove", map[string]any{"node": node, "name": name})
}
