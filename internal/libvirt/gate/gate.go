// Package gate answers libvirt's lockd driver, which asks before it starts a guest's CPUs and before it gives QEMU a
// writable image. The gate holds no lock: it enforces those of LVM where libvirt calls no hook. See
// docs/development/gate.md.
//
// libvirt holds the domain's mutex during each call, so nothing here may call libvirt.
package gate

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/san/lvm"
)

// Gate decides the calls of the lock driver. All its state is in the Store, so it can be restarted at any time.
type Gate struct {
	Store     Store
	StatusDir string // of libvirt's status files
	Resolver  *domain.Resolver
	LVM       LVM
	QEMU      QEMU
	Runner    run.Runner
	// Ask sends a call to virtlvmd.
	Ask        func(context.Context, api.HookCall) (api.HookVerdict, error)
	BreakGlass func() bool
	// Patience is how long the resume of a migration's source waits for virtlvmd to find the evidence, and how long a
	// destination retries a Mark.
	Patience time.Duration
	Log      *slog.Logger

	open       sync.WaitGroup // connections and restraints
	isolating  sync.Mutex     // serializes isolateIfStale
	restraints sync.Map       // the function that ends each, by guest UUID
}

// LVM reads volume groups and devices.
type LVM interface {
	VGReader
	Devices() (map[string]lvm.Device, error)
}

// Guest is the domain for which libvirt calls.
type Guest struct {
	Name, UUID string
	PID        int // of its QEMU
}

// Image is a writable image. The driver does not announce read-only or network images.
type Image struct {
	Path   string // empty for a known resume, and if the driver is configured to send a digest or a lease instead
	Shared bool   // the disk is shareable
	// Bitmap is set if libvirt is known to write only a dirty bitmap. Only virtlvm's wrapper of the driver tells that.
	Bitmap bool
	// Commit is set if the wrapper tells that the image is for a block commit.
	Commit bool
}

// Launched notes that libvirt is about to execute a guest's QEMU, and so uses the gate.
func (g *Gate) Launched(guest Guest) {
	state, err := g.Store.Read(guest.UUID)
	if err == nil && state.Arrival != nil {
		err = g.Store.UpdateArrival(guest.UUID, func(a *Arrival) { a.Launched = true })
	}
	if err != nil {
		g.Log.Warn("cannot record the launch of a guest", "guest", guest.Name, "err", err)
	}
}

// Release notes a pause, a resume that has failed, or the removal of an image.
func (g *Gate) Release(guest Guest) {
	if err := errors.Join(g.noteSurvival(guest), g.noteFailedResume(guest)); err != nil {
		g.Log.Warn("cannot check a pause against the guest's last migration", "guest", guest.Name, "err", err)
	}
	if err := g.Store.notePause(guest.UUID); err != nil {
		g.Log.Warn("cannot note the pause of a guest", "guest", guest.Name, "err", err)
	}
}

// Acquire decides a resume or a new image; only the wrapper says which it is. The error is the refusal.
func (g *Gate) Acquire(ctx context.Context, guest Guest, image Image) error {
	g.endRestraint(guest)
	if err := g.noteEndOfPause(guest); err != nil {
		g.Log.Warn("cannot note the resume of a guest", "guest", guest.Name, "err", err)
	}
	if g.BreakGlass() {
		g.bypass(ctx, guest)
		return nil
	}
	err := g.decide(ctx, guest, image)
	if err != nil {
		g.Log.Warn("refused", "guest", guest.Name, "image", image.Path, "reason", err)
	}
	return err
}

// bypass still announces an arrival, because the source relies on that.
func (g *Gate) bypass(ctx context.Context, guest Guest) {
	state, err := g.Store.Read(guest.UUID)
	if err == nil {
		err = g.admitArrival(ctx, guest, state.Arrival)
	}
	if err != nil {
		err = errors.Join(err, g.noteUnannounced(guest, state.Arrival))
	}
	g.Log.Warn("BREAK GLASS: guest allowed without protection", "guest", guest.Name, "err", err)
}

// noteUnannounced removes an Arrival that it cannot update, as in a full /run, because that would prove that the guest never ran.
// a may be nil.
func (g *Gate) noteUnannounced(guest Guest, a *Arrival) error {
	err := g.noteResumed(guest)
	if err != nil && a != nil {
		return errors.Join(err, g.Store.Forget(guest.UUID))
	}
	return err
}

func (g *Gate) decide(ctx context.Context, guest Guest, image Image) error {
	state, err := g.Store.Read(guest.UUID)
	if err != nil {
		return err
	}
	if state.Halt != "" {
		return errors.New(state.Halt)
	}
	status, statusErr := running.ReadSummary(g.StatusDir, guest.Name)
	if d := departureOf(state, guest); d != nil {
		if err := g.admitSource(ctx, guest, d, status); err != nil {
			return err
		}
	}
	if err := g.admitArrival(ctx, guest, state.Arrival); err != nil {
		return err
	}
	if status.Job.Async == running.JobStart || status.Job.Async == running.JobIn {
		return nil // the hooks have admitted these disks
	}
	var live *domain.Domain
	if statusErr == nil {
		live, statusErr = domain.ParseStatus(status.XML)
	}
	if statusErr != nil {
		g.Log.Warn("cannot read the disks of a guest, so its image counts as new", "guest", guest.Name, "err", statusErr)
		live = &domain.Domain{}
	}
	if g.isNew(live, image) {
		return g.admitImage(ctx, guest, live, image)
	}
	if state.Bar != "" && status.State != "running" {
		return errors.New(state.Bar)
	}
	return nil
}
