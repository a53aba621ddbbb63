package fakevirt

import (
	"context"
	"errors"

	"libvirt.org/go/libvirtxml"
)

// Drive returns a <disk> element of the running guest or of its definition.
func (h *Host) Drive(ctx context.Context, name, target string, config bool) (element string, err error) {
	read := func(d *libvirtxml.DomainDisk) (err error) {
		element, err = d.Marshal()
		return err
	}
	if config {
		err = h.Redefine(ctx, name, target, read)
	} else {
		err = h.onDisk(ctx, name, target, func(_ *status, d *libvirtxml.DomainDisk) error { return read(d) })
	}
	return element, err
}

// UpdateDrive changes a medium like virDomainUpdateDeviceFlags. No hook is called.
func (h *Host) UpdateDrive(ctx context.Context, name, element string, config bool) error {
	var next libvirtxml.DomainDisk
	if err := next.Unmarshal(element); err != nil {
		return err
	}
	if config {
		return h.Redefine(ctx, name, next.Target.Dev, func(d *libvirtxml.DomainDisk) error { *d = next; return nil })
	}
	return h.onDisk(ctx, name, next.Target.Dev, func(s *status, d *libvirtxml.DomainDisk) error {
		old, _ := h.pathOf(d.Source)
		*d = next
		if _, err := h.probe(s.Domain); err != nil {
			return err
		}
		path, err := h.pathOf(d.Source)
		return errors.Join(err, h.unmarkOpen(old, s.PID), h.markOpen(path, s.PID), h.writeStatus(*s))
	})
}
