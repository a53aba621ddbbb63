package gate

import (
	"context"
	"errors"
	"io/fs"
	"sync"
	"time"

	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/san/lvm"
)

// libvirt 11.1 and later answer the refused resume of a migration's source by reactivating its images. QEMU would then repair
// lazy refcounts and update bitmaps under a running destination. On an isolated device it would close a qcow2 image for good,
// so that no retraction could save the guest. The gate therefore keeps the images inactive until libvirt's job has ended.

// restraintLimit ends a restraint if the status file never shows the end of the job.
const restraintLimit = 30 * time.Second

// restrain precedes the refusal of a source. status is zero if it is unreadable.
func (g *Gate) restrain(ctx context.Context, guest Guest, d *Departure, status running.Guest) {
	var notInactive error
	libvirtMayReactivate := d.Owns(status.Job) || status.State == ""
	if libvirtMayReactivate {
		notInactive = g.keepInactive(guest, *d)
	}
	if notInactive != nil {
		g.Log.Warn("cannot keep libvirt from reactivating the images of a migration's source", "guest", guest.Name, "err", notInactive)
	}
	if d.Outcome != TakenOver {
		return
	}
	if err := g.isolate(ctx, guest, d, notInactive == nil); err != nil {
		g.Log.Error("cannot isolate a stale source domain from its volumes", "guest", guest.Name, "err", err)
	}
}

func (g *Gate) keepInactive(guest Guest, d Departure) error {
	unlock, err := g.QEMU.KeepInactive(guest)
	if err != nil || unlock == nil {
		return err
	}
	release := sync.OnceFunc(unlock)
	g.restraints.Store(guest.UUID, release)
	g.open.Go(func() {
		defer release()
		deadline := time.Now().Add(restraintLimit)
		for g.mayBeMigrating(guest, &d) && time.Now().Before(deadline) {
			time.Sleep(pollInterval)
		}
	})
	return nil
}

// mayBeMigrating is false without a status file, so that the volumes of a destroyed guest can be deactivated.
func (g *Gate) mayBeMigrating(guest Guest, d *Departure) bool {
	status, err := running.ReadSummary(g.StatusDir, guest.Name)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	return d.Owns(status.Job)
}

// endRestraint is for a guest about which libvirt asks again, and so has finished with the refusal.
func (g *Gate) endRestraint(guest Guest) {
	stored, _ := g.restraints.LoadAndDelete(guest.UUID)
	if release, found := stored.(func()); found {
		release()
	}
}

// isolate loads error tables into the devices of a stale source. No retraction applies meanwhile, because virtlvmd could
// otherwise restore the devices first. None applies afterwards either, unless QEMU's images stay intact.
func (g *Gate) isolate(ctx context.Context, guest Guest, d *Departure, imagesStayIntact bool) error {
	if len(d.Devices) == 0 {
		return nil
	}
	wasFinal := d.Final
	unrecorded := g.Store.UpdateDeparture(guest.UUID, d, func(d *Departure) { d.Final = !d.Retracted })
	if d.Retracted {
		return nil
	}

	failed := g.loadErrorTables(ctx, d.Devices)
	if unrecorded == nil && imagesStayIntact && !wasFinal {
		unrecorded = g.Store.UpdateDeparture(guest.UUID, d, func(d *Departure) { d.Final = false })
	}
	if unrecorded != nil {
		g.Log.Warn("cannot record the isolation of a stale source domain", "guest", guest.Name, "err", unrecorded)
	}
	return failed
}

func (g *Gate) loadErrorTables(ctx context.Context, uuids []string) error {
	devices, err := g.LVM.Devices()
	if err != nil {
		return err
	}
	var failed error
	for _, uuid := range uuids {
		if device, active := devices[uuid]; active {
			_, err := g.Runner.Run(ctx, lvm.WipeCmd(device.Name))
			failed = errors.Join(failed, err)
		}
	}
	return failed
}
