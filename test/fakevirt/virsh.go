package fakevirt

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"libvirt.org/go/libvirtxml"
)

func (h *Host) savePath(name string) string {
	return filepath.Join(h.o.Dir, "var/lib/libvirt/qemu/save", name+".save")
}

// ManagedSave is `virsh managedsave`. The image contains the XML of the running guest, from which the next Start
// resumes it. The error is *Error.
func (h *Host) ManagedSave(ctx context.Context, name string) error {
	return failed(fmt.Sprintf("Failed to save domain '%s' state", name), h.withGuest(ctx, name, func() error {
		if _, err := h.definition(name); err != nil {
			return errors.New("cannot do managed save for transient domain")
		}
		s, err := h.running(ctx, name)
		if err == nil {
			err = os.MkdirAll(filepath.Dir(h.savePath(name)), 0o755)
		}
		if err == nil {
			err = writeFile(h.savePath(name), h.xmlOf(s.Domain))
		}
		if err != nil {
			return err
		}
		return h.terminate(ctx, s, destroying(s.Job), reasonSaved)
	}))
}

// savedDomain returns the guest in the image of ManagedSave, or nil. Like libvirt, it ignores an incomplete image.
func (h *Host) savedDomain(name string) *libvirtxml.Domain {
	dom, _ := h.readDomain(h.savePath(name), name)
	return dom
}

// Undefine is `virsh undefine`, with --managed-save if discardSaved is set. A running guest becomes transient. The
// error is *Error.
func (h *Host) Undefine(ctx context.Context, name string, discardSaved bool) error {
	return failed(fmt.Sprintf("Failed to undefine domain '%s'", name), h.withGuest(ctx, name, func() error {
		if _, err := os.Stat(h.savePath(name)); err == nil && !discardSaved {
			return errors.New("refusing to undefine while domain managed save image exists")
		}
		if err := os.Remove(h.savePath(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return os.Remove(filepath.Join(h.definitions(), name+".xml"))
	}))
}

// Rename is `virsh domrename`. The error is *Error.
func (h *Host) Rename(ctx context.Context, name, to string) error {
	return failed("", h.withGuest(ctx, name, func() error {
		dom, err := h.definition(name)
		if err != nil {
			return err
		}
		if active, err := h.Active(name); active || err != nil {
			return errors.Join(err, errors.New("cannot rename active domain"))
		}
		if _, err := os.Stat(h.savePath(name)); err == nil {
			return errors.New("domain with a managed saved state can't be renamed")
		}
		if _, err := h.definition(to); err == nil {
			return fmt.Errorf("domain with name '%s' already exists", to)
		}
		dom.Name = to
		if err := writeFile(filepath.Join(h.definitions(), to+".xml"), h.xmlOf(dom)); err != nil {
			return err
		}
		return os.Remove(filepath.Join(h.definitions(), name+".xml"))
	}))
}

// ExternalSnapshot is PushOverlay, and also changes a persistent definition that has the same image, as `virsh
// snapshot-create-as --disk-only` does. The error is *Error.
func (h *Host) ExternalSnapshot(ctx context.Context, name, target, device string) error {
	var former string
	err := h.onDisk(ctx, name, target, func(_ *status, d *libvirtxml.DomainDisk) error { former = Path(d.Source); return nil })
	if err == nil {
		err = h.PushOverlay(ctx, name, target, device)
	}
	if def, _ := h.definition(name); err != nil || def == nil {
		return failed("", err)
	}
	return failed("", h.withGuest(ctx, name, func() error {
		return h.redefine(name, func(def *libvirtxml.Domain) error {
			for i := range disksOf(def) {
				if d := &def.Devices.Disks[i]; d.Target.Dev == target && Path(d.Source) == former {
					d.BackingStore = &libvirtxml.DomainDiskBackingStore{Source: d.Source, Format: &libvirtxml.DomainDiskFormat{Type: d.Driver.Type}, BackingStore: d.BackingStore}
					d.Source, d.Driver.Type = Relocated(d.Source, device), "qcow2"
				}
			}
			return nil
		})
	}))
}
