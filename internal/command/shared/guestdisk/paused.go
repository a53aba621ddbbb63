package guestdisk

import (
	"context"
	"os"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/lockdriver"
)

// States and job names in libvirt's status files.
const (
	StatePaused  = "paused"
	StateRunning = "running"
	JobOut       = "migration out"
	JobIn        = "migration in"
)

// Paused makes it possible to work on the disks of a paused guest.
type Paused struct {
	Host   string
	Engine interface {
		CheckRecorded(uuid string) error
		HoldsBy(owner string) []model.Hold
		SyncHolds(ctx context.Context, uuid string) error
	}
	Virt interface {
		ActivateDisks(ctx context.Context, uuid string) error
	}
	Guests   lookup.Guests
	Local    func() lookup.Host
	Resolver *domain.Resolver
}

// ActivatePaused prepares a paused guest for a block job, a resize or a migration. If it was migrated or restored while
// paused, its images remain inactive until it resumes: QEMU has not loaded their bitmaps and refuses to copy them, and
// QEMU 7.2 crashes when it is to resize them or hand them over.
//
// It refuses any guest whose QEMU writes other images than libvirt reports, because the job would work on the wrong ones.
func (p Paused) ActivatePaused(ctx context.Context, uuid string) error {
	if err := p.Engine.CheckRecorded(uuid); err != nil {
		return err
	}
	snap, err := p.Guests.Observe()
	g := snap.ByUUID[uuid]
	if err != nil || g.State != StatePaused {
		return err
	}
	g, err = p.Local().Interruptible(g.Name)
	if err != nil || g.BlockJobs { // the images were activated for that copy
		return err
	}
	if slices.ContainsFunc(p.Engine.HoldsBy(uuid), inHandoff) { // a guest that has just arrived
		if err := p.Engine.SyncHolds(ctx, uuid); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(p.Engine.HoldsBy(uuid), inHandoff) {
		return refuse.InUse("the migration of guest %s has not completed; retry later", g.Name)
	}
	return p.Virt.ActivateDisks(ctx, uuid)
}

// CheckPausedImage refuses an action that gives a paused guest another writable image, as a Switch does, if libvirt has
// a lock manager other than the gate. libvirt locks the image when it opens it and again at the resume, which virtlockd
// and sanlock refuse for as long as QEMU lives.
func (p Paused) CheckPausedImage(action string, remedy api.Text) error {
	driver, err := LockDriver(p.Resolver)
	if err != nil || driver.Other() == "" {
		return err
	}
	return refuse.Unsupported("cannot %s: libvirt on %s uses %s, which would then refuse to resume the guest; %s, or see %s",
		action, p.Host, driver.Other(), remedy, api.Advise("virtlvm setup --gate on"))
}

// LockDriver returns the state of libvirt's lock driver on the host of a resolver.
func LockDriver(r *domain.Resolver) (lockdriver.State, error) {
	return lockdriver.Read(os.DirFS(r.Root + "/"))
}
