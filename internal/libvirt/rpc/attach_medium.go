package rpc

import (
	"context"
	"fmt"

	"github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"
)

// Drive returns the <disk> element with the given target.
func (v *Virt) Drive(ctx context.Context, uuid, target string, where Where) (string, error) {
	return ask(ctx, v, fmt.Sprintf("read drive %s (%s)", target, where), uuid, readSockets, func(l *libvirt.Libvirt, dom libvirt.Domain) (string, error) {
		doc, err := l.DomainGetXMLDesc(dom, where.xmlFlags())
		if err != nil {
			return "", err
		}
		var x libvirtxml.Domain
		if err := x.Unmarshal(doc); err != nil {
			return "", err
		}
		if x.Devices != nil {
			for _, d := range x.Devices.Disks {
				if d.Target != nil && d.Target.Dev == target {
					return d.Marshal()
				}
			}
		}
		return "", fmt.Errorf("guest %s has no such drive", dom.Name)
	})
}

// UpdateDrive replaces a <disk> element. In a running guest only the medium can change.
func (v *Virt) UpdateDrive(ctx context.Context, uuid, element string, where Where) error {
	return tell(ctx, v.patient(), fmt.Sprintf("change the medium (%s)", where), uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		return l.DomainUpdateDeviceFlags(dom, element, libvirt.DomainDeviceModifyFlags(where.flag())) //nolint:gosec // one of two small constants
	})
}

// WithMedium returns a drive's <disk> element with another medium, or with none if medium.Device is empty.
// The drive's own settings, such as bus, address, boot order and startup policy, are preserved.
func WithMedium(element string, medium Disk) (string, error) {
	var x libvirtxml.DomainDisk
	if err := x.Unmarshal(element); err != nil {
		return "", fmt.Errorf("cannot parse drive %s: %w", medium.Target, err)
	}
	source, format := medium.source(), medium.Format
	if medium.Device == "" {
		source, format = &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{}}, "raw"
	}
	if x.Source != nil {
		source.StartupPolicy = x.Source.StartupPolicy
	}
	if x.Driver == nil {
		x.Driver = &libvirtxml.DomainDiskDriver{Name: "qemu"}
	}
	if x.Target != nil {
		x.Target.Tray = "" // libvirt refuses an open tray for a block device
	}
	x.Source, x.Driver.Type, x.BackingStore, x.Encryption, x.Auth = source, format, BackingStore(medium.Chain), nil, nil
	return x.Marshal()
}
