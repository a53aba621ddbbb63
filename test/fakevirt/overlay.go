package fakevirt

import (
	"context"

	"libvirt.org/go/libvirtxml"
)

// snapshotJob is what the status file shows while a snapshot is taken.
const snapshotJob = "<job type='none' async='snapshot' flags='0x0' asyncStarted='1795998646970'/>"

// PushOverlay makes an existing qcow2 image the top layer of a running guest's disk, as a disk-only snapshot does. The
// persistent definition is not changed. The error is *Error.
func (h *Host) PushOverlay(ctx context.Context, name, target, device string) error {
	return failed("", h.onDisk(ctx, name, target, func(s *status, d *libvirtxml.DomainDisk) error {
		if err := h.lockInJob(ctx, *s, snapshotJob, device); err != nil {
			return err
		}
		if err := h.markOpen(device, s.PID); err != nil {
			return err
		}
		d.BackingStore = &libvirtxml.DomainDiskBackingStore{
			Index: d.Source.Index, Source: d.Source, Format: &libvirtxml.DomainDiskFormat{Type: d.Driver.Type}, BackingStore: d.BackingStore,
		}
		d.Source, d.Driver.Type = Relocated(d.Source, device), "qcow2"
		d.Source.Index, d.BackingStore.Source.Index = d.BackingStore.Index+maxChain, 0
		return h.writeStatus(*s)
	}))
}
