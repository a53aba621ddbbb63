package fakevirt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/disk/storage"
)

// A block copy follows qemuDomainBlockCopyCommon and qemu_blockjob.c in libvirt:
//
//	BlockCopy   QEMU opens the destination; the status file gains <mirror job='copy'>
//	CatchUp     QEMU has copied everything, and mirrors new writes: ready='yes'
//	Pivot       QEMU switches to the destination and closes the source; a matching disk of
//	            the persistent definition is updated, and then the mirror is removed
//	AbortCopy   QEMU closes the destination, and the mirror is removed
//
// The fake supports one copy per guest.

// BlockCopy begins to copy a disk to a block device or file, as virDomainBlockCopy with
// VIR_DOMAIN_BLOCK_COPY_TRANSIENT_JOB. backing replaces the paths of the backing images. The error is *Error.
func (h *Host) BlockCopy(ctx context.Context, name, target, device, format string, backing ...string) error {
	return failed("", h.onDisk(ctx, name, target, func(s *status, d *libvirtxml.DomainDisk) error {
		if d.Mirror != nil {
			return fmt.Errorf("block copy still active: disk '%s' already in active block job", target)
		}
		if _, err := os.Stat(h.o.Root + device); err != nil {
			return fmt.Errorf("internal error: unable to execute QEMU command 'blockdev-add': Could not open '%s': %s", device, reason(err))
		}
		if err := h.lockImage(ctx, s, device, false); err != nil {
			return err
		}
		if err := h.markOpen(device, s.PID); err != nil {
			return err
		}
		d.Mirror = &libvirtxml.DomainDiskMirror{
			Job: "copy", Format: &libvirtxml.DomainDiskFormat{Type: format},
			Source: Relocated(d.Source, device),
		}
		from, to := d.BackingStore, &d.Mirror.BackingStore
		for _, path := range backing {
			*to = new(*from)
			(*to).Source = Relocated(from.Source, path)
			from, to = from.BackingStore, &(*to).BackingStore
		}
		return h.writeStatus(*s)
	}))
}

// CatchUp completes the bulk copy of a disk, after which the job is ready.
func (h *Host) CatchUp(ctx context.Context, name, target string) error {
	return failed("", h.onDisk(ctx, name, target, func(s *status, d *libvirtxml.DomainDisk) error {
		if d.Mirror == nil {
			return fmt.Errorf("no copy of disk %s", target)
		}
		if err := h.copyDisk(d); err != nil {
			return err
		}
		d.Mirror.Ready = "yes"
		return h.writeStatus(*s)
	}))
}

// Pivot switches the guest to the copy. The error is *Error.
func (h *Host) Pivot(ctx context.Context, name, target string) error {
	return failed("", h.onDisk(ctx, name, target, func(s *status, d *libvirtxml.DomainDisk) error {
		if d.Mirror == nil {
			return fmt.Errorf("Requested operation is not valid: disk %s does not have an active block job", target) //nolint:staticcheck // libvirt's words
		}
		if d.Mirror.Ready != "yes" {
			return fmt.Errorf("block copy still active: block job '%s' not ready for pivot yet", target)
		}
		if err := h.copyDisk(d); err != nil { // includes the guest's writes since CatchUp
			return err
		}
		old, err := h.pathOf(d.Source)
		if err != nil {
			return err
		}
		if err := h.reopenChain(d, s.PID); err != nil {
			return err
		}
		format := d.Mirror.Format.Type
		if err := h.repoint(name, target, old, Path(d.Mirror.Source), format); err != nil {
			return err
		}
		index := d.Source.Index
		if d.Driver != nil {
			d.Driver.Type = format
		}
		d.Source, d.Mirror = d.Mirror.Source, nil
		d.Source.Index = index
		dropPivoted(d)
		if err := h.unmarkOpen(old, s.PID); err != nil {
			return err
		}
		return h.writeStatus(*s)
	}))
}

// reopenChain switches to the backing images of a copy, if it has its own.
func (h *Host) reopenChain(d *libvirtxml.DomainDisk, pid int) (err error) {
	for from, to := d.BackingStore, d.Mirror.BackingStore; to != nil && to.Source != nil; from, to = from.BackingStore, to.BackingStore {
		_, missing := os.Stat(h.o.Root + Path(to.Source))
		err = errors.Join(err, missing, h.unmarkOpen(Path(from.Source), pid), h.markOpen(Path(to.Source), pid))
		d.BackingStore = d.Mirror.BackingStore
	}
	return err
}

// AbortCopy cancels a copy, and leaves the guest on the source. The error is *Error.
func (h *Host) AbortCopy(ctx context.Context, name, target string) error {
	return failed("", h.onDisk(ctx, name, target, func(s *status, d *libvirtxml.DomainDisk) error {
		if d.Mirror == nil {
			return fmt.Errorf("Requested operation is not valid: disk %s does not have an active block job", target) //nolint:staticcheck // libvirt's words
		}
		device, job := Path(d.Mirror.Source), d.Mirror.Job
		if d.Mirror = nil; job == activeCommit {
			return h.writeStatus(*s)
		}
		if err := h.unmarkOpen(device, s.PID); err != nil {
			return err
		}
		return h.writeStatus(*s)
	}))
}

func (h *Host) onDisk(ctx context.Context, name, target string, fn func(*status, *libvirtxml.DomainDisk) error) error {
	return h.withGuest(ctx, name, func() error {
		s, err := h.running(ctx, name)
		if err != nil {
			return err
		}
		for i := range disksOf(s.Domain) {
			if d := &s.Domain.Devices.Disks[i]; d.Target != nil && d.Target.Dev == target {
				return fn(s, d)
			}
		}
		return fmt.Errorf("invalid argument: invalid path %s not assigned to domain", target)
	})
}

// copyDisk copies the data of a mirror job. It does not convert between formats.
func (h *Host) copyDisk(d *libvirtxml.DomainDisk) error {
	if d.Mirror.Job == activeCommit || d.Driver != nil && d.Driver.Type != d.Mirror.Format.Type {
		return nil
	}
	from, err := h.pathOf(d.Source)
	if err != nil {
		return err
	}
	src, err := os.Open(h.o.Root + from)
	if err != nil {
		return err
	}
	defer func() { _ = src.Close() }()
	dst, err := os.OpenFile(h.o.Root+Path(d.Mirror.Source), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	backing, _, _ := readBacking(dst.Name()) // QEMU keeps the backing file of the destination
	if _, err = io.Copy(dst, src); err == nil && d.Mirror.BackingStore != nil {
		err = storage.RewriteBacking(context.Background(), dst.Name(), backing)
	}
	return errors.Join(err, dst.Close())
}

// repoint follows qemuBlockJobRewriteConfigDiskSource: it changes only a disk with the same source.
func (h *Host) repoint(name, target, from, to, format string) error {
	def, err := h.definition(name)
	if errors.Is(err, errNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	for i := range disksOf(def) {
		d := &def.Devices.Disks[i]
		if d.Target == nil || d.Target.Dev != target || d.Source == nil || Path(d.Source) != from {
			continue
		}
		d.Source = Relocated(d.Source, to)
		dropPivoted(d)
		if format != "" && d.Driver != nil {
			d.Driver.Type = format
		}
		doc, err := def.Marshal()
		if err != nil {
			return err
		}
		return writeFile(filepath.Join(h.definitions(), name+".xml"), []byte(doc))
	}
	return nil
}

// Repoint changes a disk in a guest's definition, as virDomainUpdateDeviceFlags with
// VIR_DOMAIN_AFFECT_CONFIG. The error is *Error.
func (h *Host) Repoint(ctx context.Context, name, target, from, to string) error {
	return failed("", h.withGuest(ctx, name, func() error { return h.repoint(name, target, from, to, "") }))
}

// Redefine applies a function to a disk in a guest's definition, like virDomainUpdateDeviceFlags with
// VIR_DOMAIN_AFFECT_CONFIG. The error is *Error.
func (h *Host) Redefine(ctx context.Context, name, target string, change func(*libvirtxml.DomainDisk) error) error {
	return failed("", h.withGuest(ctx, name, func() error {
		def, err := h.definition(name)
		if err != nil {
			return err
		}
		for i := range disksOf(def) {
			d := &def.Devices.Disks[i]
			if d.Target == nil || d.Target.Dev != target {
				continue
			}
			if err := change(d); err != nil {
				return err
			}
			doc, err := def.Marshal()
			if err != nil {
				return err
			}
			return writeFile(filepath.Join(h.definitions(), name+".xml"), []byte(doc))
		}
		return fmt.Errorf("invalid argument: no target device %s", target)
	}))
}

// markOpen and unmarkOpen open and close a device for a running QEMU. The marker has no start time, so the device
// counts as open for as long as it exists.
func (h *Host) markOpen(device string, pid int) error {
	o := &opened{}
	return o.mark(h.o.Root, device, pid, "")
}

func (h *Host) unmarkOpen(device string, pid int) error {
	o := &opened{}
	if err := o.mark(h.o.Root, device, pid, ""); err != nil {
		return err
	}
	o.close()
	return nil
}

// Path returns the path of a block or file source.
func Path(s *libvirtxml.DomainDiskSource) string {
	switch {
	case s.Block != nil:
		return s.Block.Dev
	case s.File != nil:
		return s.File.File
	}
	return ""
}

// Relocated returns a source with the same encryption on another block device or file.
func Relocated(s *libvirtxml.DomainDiskSource, path string) *libvirtxml.DomainDiskSource {
	if strings.HasPrefix(path, "/dev/") {
		return &libvirtxml.DomainDiskSource{Block: &libvirtxml.DomainDiskSourceBlock{Dev: path}, Encryption: s.Encryption}
	}
	return &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: path}, Encryption: s.Encryption}
}
