package lifecycle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// JobGuard locks the targets of block jobs and cancels unsafe jobs.
type JobGuard struct {
	JobGuardDeps

	jobs       *jobTracker
	background sync.WaitGroup
}

// JobGuardDeps lists the dependencies of JobGuard.
type JobGuardDeps struct {
	*env.Env
	// CheckNotBacking fails if a guest other than the given one is known to use a volume as a backing image.
	CheckNotBacking func(ctx context.Context, v model.Volume, guest string) error
	Signals         *env.Signals
	Holds           *hold.Table
	Health          *health.Board
	Executor        *executor.Executor
	Scope           *locking.Scope
	Observer        *inventory.Observer
	Catalog         *inventory.Catalog
	Resolver        *inventory.Resolver
	Protocols       *activation.Protocols
	Reconciler      *activation.Reconciler
	Tracker         *Tracker
	Journal         env.Journal
	Guests          env.Guests
	Disks           *domain.Walker
	AbortJob        func(ctx context.Context, uuid string) error
	AbortBlockJob   func(ctx context.Context, uuid, target string) error
}

// NewJobGuard returns an initialized JobGuard.
func NewJobGuard(d JobGuardDeps) *JobGuard {
	return &JobGuard{JobGuardDeps: d, jobs: newJobTracker()}
}

// errNotAdopted means that adoption was deferred to the next pass, so a job cannot be verified yet.
var errNotAdopted = errors.New("the guest has no hold on the volume")

// guardJobs verifies that a guest has exclusive access to every managed volume that its jobs write, and cancels the
// jobs for which it does not. The gate refuses these beforehand, but a host may lack it. adoptErr is the result of adoption.
func (jg *JobGuard) guardJobs(ctx context.Context, g running.Guest, doc Document, adoptErr error) {
	if !doc.Domain.HasJobs() {
		if quiet(g) {
			jg.jobs.forget(g.UUID)
		}
		return
	}
	safe := true
	for _, disk := range doc.Domain.Disks {
		for _, target := range jg.jobTargets(g.UUID, disk) {
			if jg.jobs.isCancelling(guestJob{g.UUID, disk.Job}) {
				safe = false
				break
			}
			err := jg.secureTarget(ctx, g.UUID, doc.Domain, disk, target)
			safe = safe && err == nil
			if errors.Is(err, errNotAdopted) {
				err = adoptErr
			}
			if err != nil && ctx.Err() == nil {
				jg.cancelJob(ctx, g, disk.Job, target.Ref.VG+"/"+target.Ref.LV, err)
			}
		}
	}
	if safe {
		jg.jobs.setVerified(g.UUID, doc.key)
	}
}

// managedImages returns the declared images of a disk that are in managed VGs, without running LVM.
func (jg *JobGuard) managedImages(disk domain.Disk) (images []inventory.Image) {
	for _, im := range disk.Images() {
		ref, isLV, err := jg.Disks.Resolver.Resolve(im.Source)
		if err == nil {
			ref, err = jg.Resolver.WithNames(ref)
		}
		if err == nil && isLV && jg.Scope.IsManaged(ref.VG) {
			images = append(images, inventory.Image{Found: domain.Found{Source: im.Source, Role: im.Role, Ref: ref, LV: true}, Disk: disk.Target})
		}
	}
	return images
}

// jobTargets returns the managed volumes that a disk's job writes, except those of virtlvm's own commands.
func (jg *JobGuard) jobTargets(uuid string, disk domain.Disk) []inventory.Image {
	return slices.DeleteFunc(jg.managedImages(disk), func(im inventory.Image) bool {
		return im.Role != model.RoleMirror || jg.commandTarget(uuid, disk.Job, im.Ref)
	})
}

// commandTarget reports whether a command holds a job's target exclusively on behalf of a guest. Snapshot commands
// journalled by earlier releases do not record the guest.
func (jg *JobGuard) commandTarget(uuid string, job domain.Job, ref domain.Ref) bool {
	return len(jg.Holds.Where(func(h model.Hold) bool {
		_, guest, isCommand := model.CommandOf(h.Owner)
		holdsTarget := h.Name == ref.VG+"/"+ref.LV && h.Wanted() == model.ModeEX
		isForGuest := guest == uuid || (guest == "" && job.Type == domain.JobBackup)
		return isCommand && holdsTarget && isForGuest
	})) > 0
}

// secureTarget locks the target of a job exclusively, or returns the reason why the job must not write it.
func (jg *JobGuard) secureTarget(ctx context.Context, uuid string, d *domain.Domain, disk domain.Disk, target inventory.Image) error {
	images := []inventory.Image{target}
	if err := jg.Resolver.Locate(ctx, images); err != nil || !images[0].Managed {
		return err
	}
	need := images[0].Need
	for _, other := range d.Disks {
		if other.Target != disk.Target && slices.ContainsFunc(jg.managedImages(other), func(im inventory.Image) bool {
			return im.Ref.Matches(need.Volume.VG, need.Volume.LV, need.Volume.ID.DMUUID())
		}) {
			return fmt.Errorf("disk %s of the same guest also uses it", other.Target)
		}
	}
	if err := jg.lockTarget(ctx, uuid, need); err != nil {
		return err
	}
	return jg.noOtherOverlays(ctx, uuid, disk, need.Volume)
}

// lockTarget applies the exclusive hold that adoption has created, and verifies the lock.
func (jg *JobGuard) lockTarget(ctx context.Context, uuid string, n model.Need) error {
	var err error
	jg.Holds.View(func(holds hold.Set) {
		err = adoptionConflict(holds, uuid, n)
		if err == nil && len(lacking(holds, uuid, []model.Need{n})) > 0 {
			err = errNotAdopted
		}
	})
	if err != nil {
		return err
	}
	v := n.Volume
	jg.Protocols.For(v.VG).Negotiate(ctx, v.VG)
	jg.Reconciler.ReconcileVG(ctx, v.VG)
	actual, err := jg.Observer.StateOf(ctx, v)
	if err != nil || actual.Is(model.ModeEX) {
		return err
	}
	return errors.New(cmp.Or(jg.Health.Failure(v), "its lock state is "+actual.String()))
}

// noOtherOverlays fails if writing target would change an overlay outside of the disk's chain. That includes
// overlays of the backing images between the disk and target.
func (jg *JobGuard) noOtherOverlays(ctx context.Context, uuid string, disk domain.Disk, target model.Volume) error {
	disk.Mirror = nil
	chain := jg.managedImages(disk)
	if err := jg.Resolver.Locate(ctx, chain); err != nil {
		return err
	}
	position := func(v model.Volume) int {
		return slices.IndexFunc(chain, func(im inventory.Image) bool { return im.Need.Volume.ID == v.ID })
	}
	affected := []model.Volume{target}
	for _, im := range chain[:max(0, position(target))] {
		if im.Managed && im.Role == model.RoleBacking {
			affected = append(affected, im.Need.Volume)
		}
	}
	for _, v := range affected {
		overlays, err := jg.Catalog.Children(ctx, v)
		if err != nil {
			return fmt.Errorf("cannot list the overlays of %s: %w", v.Name(), err)
		}
		if others := slices.DeleteFunc(overlays, func(o model.Volume) bool { return position(o) >= 0 }); len(others) > 0 {
			return fmt.Errorf("%s is also the backing image of %s", v.Name(), message.List(model.Names(others)))
		}
		if err := jg.CheckNotBacking(ctx, v, uuid); err != nil {
			return err
		}
	}
	return nil
}
