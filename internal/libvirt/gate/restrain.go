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
// so that no retraction could save the guest. The gate therefore keeps the images inactive until libvirt's job has ended, and
// isolates a stale source only then.

// RestraintLimit ends a restraint if the status file never shows the end of the job.
const RestraintLimit = 30 * time.Second

// restrain precedes the refusal of a source. status is zero if it is unreadable.
func (g *Gate) restrain(ctx context.Context, guest Guest, d *OutgoingMigration, status running.Guest) {
	libvirtMayReactivate := d.Owns(status.Job) || status.State == ""
	if !libvirtMayReactivate {
		g.isolateIfStale(ctx, guest, d, true)
		return
	}
	unlock, err := g.QEMU.KeepInactive(guest)
	if err != nil {
		g.Log.Warn("cannot keep libvirt from reactivating the images of a migration's source", "guest", guest.Name, "err", err)
	}
	if unlock == nil {
		g.isolateIfStale(ctx, guest, d, err == nil)
		return
	}

	release := sync.OnceFunc(unlock)
	g.restraints.Store(guest.UUID, release)
	g.open.Go(func() {
		defer release()
		if remains := g.awaitEndOfJob(guest, d); remains {
			g.isolateIfStale(ctx, guest, d, true)
		}
	})
}

// awaitEndOfJob reports false if the guest has ended too, whose volumes must then be free to be deactivated.
func (g *Gate) awaitEndOfJob(guest Guest, d *OutgoingMigration) (remains bool) {
	deadline := time.Now().Add(RestraintLimit)
	for time.Now().Before(deadline) {
		status, err := running.ReadSummary(g.StatusDir, guest.Name)
		if errors.Is(err, fs.ErrNotExist) {
			return false
		}
		if err == nil && !d.Owns(status.Job) {
			break
		}
		time.Sleep(pollInterval)
	}
	return true
}

// endRestraint is for a guest about which libvirt asks again, and so has finished with the refusal.
func (g *Gate) endRestraint(guest Guest) {
	stored, _ := g.restraints.LoadAndDelete(guest.UUID)
	if release, found := stored.(func()); found {
		release()
	}
}

// isolateIfStale loads error tables into the devices of a stale source. No retraction applies meanwhile, because virtlvmd could
// otherwise restore the devices first. None applies afterwards either, unless QEMU's images stay intact.
func (g *Gate) isolateIfStale(ctx context.Context, guest Guest, d *OutgoingMigration, imagesStayIntact bool) {
	if d.Outcome != TakenOver || len(d.Devices) == 0 {
		return
	}
	g.isolating.Lock()
	defer g.isolating.Unlock()
	state, err := g.Store.Read(guest.UUID) // an update fails if /run is full
	if err == nil && (!state.Departure.Same(d) || state.Departure.Retracted) {
		return
	}
	var wasFinal bool
	unrecorded := g.Store.UpdateDeparture(guest.UUID, d, func(d *OutgoingMigration) {
		wasFinal = d.Final
		d.Final = !d.Retracted
	})
	if d.Retracted || errors.Is(unrecorded, ErrReplaced) {
		return
	}

	if err := g.loadErrorTables(ctx, d.Devices); err != nil {
		g.Log.Error("cannot isolate a stale source domain from its volumes", "guest", guest.Name, "err", err)
	}
	if unrecorded == nil && imagesStayIntact && !wasFinal {
		unrecorded = g.Store.UpdateDeparture(guest.UUID, d, func(d *OutgoingMigration) { d.Final = false })
	}
	if unrecorded != nil {
		g.Log.Warn("cannot record the isolation of a stale source domain", "guest", guest.Name, "err", unrecorded)
	}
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
