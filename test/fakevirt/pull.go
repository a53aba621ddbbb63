package fakevirt

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"libvirt.org/go/libvirtxml"
)

const pull = "pull"

// StartPull begins a block pull, as virDomainBlockPull. It ends with CompletePull or AbortCopy. Unlike libvirt, the
// fake records the job as a <mirror> without an image.
func (h *Host) StartPull(ctx context.Context, name, target string) error {
	return failed("", h.onDisk(ctx, name, target, func(s *status, d *libvirtxml.DomainDisk) error {
		if d.Mirror != nil {
			return fmt.Errorf("disk '%s' already in active block job", target)
		}
		d.Mirror = &libvirtxml.DomainDiskMirror{Job: pull, Source: &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{}}}
		return h.writeStatus(*s)
	}))
}

// CompletePull ends a block pull: QEMU closes the backing chain, and libvirt removes it from the guest and from a
// persistent definition with the same top image. copyData changes the images, if there is such a job. Their new tables
// are not durable before FlushDisks.
func (h *Host) CompletePull(ctx context.Context, name, target string, copyData func()) error {
	return failed("", h.onDisk(ctx, name, target, func(s *status, d *libvirtxml.DomainDisk) (err error) {
		if d.Mirror == nil || d.Mirror.Job != pull {
			return fmt.Errorf("disk %s has no block pull", target)
		}
		if err := h.pullUnflushed(s, Path(d.Source), copyData); err != nil {
			return err
		}
		for b := d.BackingStore; b != nil && b.Source != nil; b = b.BackingStore {
			err = errors.Join(err, h.unmarkOpen(Path(b.Source), s.PID))
		}
		d.Mirror, d.BackingStore = nil, &libvirtxml.DomainDiskBackingStore{}
		return errors.Join(err, h.clearChain(name, target, Path(d.Source)), h.writeStatus(*s))
	}))
}

func (h *Host) clearChain(name, target, top string) error {
	def, err := h.definition(name)
	if errors.Is(err, errNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	for i, d := range disksOf(def) {
		same := d.Target != nil && d.Target.Dev == target && d.Source != nil && Path(d.Source) == top
		if same && d.BackingStore != nil { // a declared chain ends explicitly, so that the header no longer counts
			def.Devices.Disks[i].BackingStore = &libvirtxml.DomainDiskBackingStore{}
		}
	}
	doc, err := def.Marshal()
	if err != nil {
		return err
	}
	return writeFile(filepath.Join(h.definitions(), name+".xml"), []byte(doc))
}
