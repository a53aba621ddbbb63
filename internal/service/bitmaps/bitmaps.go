// Package bitmaps removes the dirty bitmaps of backups from the images in which they would obstruct libvirt.
//
// QEMU refuses to revert an image that has any bitmap to an internal snapshot, and to resize one that has an inconsistent bitmap.
// libvirt announces neither a snapshot nor a revert, but it reverts only images that no guest has open:
//
//	Guest    Snapshot of a   libvirt                                     The last call before that
//	running  running guest   ends QEMU, and starts another with -loadvm  Starting
//	stopped  running guest   starts QEMU with -loadvm                    Starting
//	running  stopped guest   ends QEMU, and runs qemu-img                Ended
//	stopped  stopped guest   runs qemu-img                               Writing for a volume; none for a file, which Sweep clears
//
// So bitmaps are removed from the closed image, without asking libvirt about the guest. That is safe at any time and can be repeated:
// the next backup compares a disk whose bitmap is missing. A failure therefore refuses nothing.
package bitmaps

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/backup/diskbackup"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

const (
	// sweepPeriod is long, because only an earlier release on another host, or a failed removal, leaves work for a later pass.
	sweepPeriod = time.Hour
	// timeout bounds the work for one guest. It leaves a hook half of its default deadline.
	timeout = 30 * time.Second
)

// Ports are what the Remover needs of its host.
type Ports struct {
	Guests      lookup.Guests
	Definitions func() ([]*domain.Domain, error)
	Disks       guestdisk.Finder
	Files       *hostfile.FS
	Secrets     diskbackup.Secrets
	Log         *slog.Logger
}

// Remover implements engine.Bitmaps.
type Remover struct {
	Holds    *hold.Table
	Observer *inventory.Observer
	Resolver *domain.Resolver
	Ports    func() Ports

	arriving sync.Map // the UUIDs of the guests whose next prepare hook belongs to a migration
	turns    sync.Map // a channel for the path of each image that no hold protects
}

// occasion is what is known about the images of a guest when their bitmaps are examined.
type occasion struct {
	// owner must have locked a volume exclusively. Without one, volumes are left alone.
	owner string
	// beforeWrite means that libvirt or a program is about to open the images for writing. Otherwise a bitmap that is marked as in use
	// may belong to a QEMU on another host.
	beforeWrite bool
	// unobserved means that libvirt may create a snapshot and revert to it before the next occasion.
	unobserved bool
}

// Arriving implements lifecycle.Bitmaps.
func (r *Remover) Arriving(uuid string) { r.arriving.Store(uuid, true) }

// Starting implements lifecycle.Bitmaps.
func (r *Remover) Starting(ctx context.Context, guest *domain.Domain) {
	if _, isMigration := r.arriving.LoadAndDelete(guest.UUID); isMigration {
		return
	}
	r.clearGuest(ctx, guest, guest.Disks, occasion{owner: guest.UUID, beforeWrite: true})
}

// Ended implements lifecycle.Bitmaps. After a migration or a failed start, another host may be using the images.
func (r *Remover) Ended(ctx context.Context, guest *domain.Domain, reason string) {
	switch reason {
	case "from snapshot":
		r.clearGuest(ctx, guest, guest.Disks, occasion{owner: guest.UUID, beforeWrite: true})
	case "shutdown", "destroyed", "saved":
		r.clearGuest(ctx, guest, guest.Disks, occasion{owner: guest.UUID})
	}
}

// Writing implements engine.Bitmaps. The next backup compares these volumes in any case, so their bitmaps are of no use. QEMU's own
// tools never call libvirt, and see the image as it is unless it has a snapshot.
//
// Only a definition tells the format of a volume, because the guest of a raw one controls its header.
func (r *Remover) Writing(ctx context.Context, owner string, vols []model.Volume) {
	process, isProcess := model.ProcessOf(owner)
	if !isProcess && owner != model.OwnerOperator {
		return
	}
	guests, err := r.Ports().Definitions()
	tolerate.Warn(ctx, "search the guests for dirty bitmaps that prevent 'virsh snapshot-revert'", err)

	isOtherDisk := func(disk domain.Disk) bool {
		holds := r.holdsOf(disk)
		isWritten := func(v model.Volume) bool { return v.ID == holds[0].Volume && !v.Frozen() && !v.Template() }
		return len(holds) == 0 || !slices.ContainsFunc(vols, isWritten)
	}
	o := occasion{owner: owner, beforeWrite: true, unobserved: !strings.HasPrefix(process.Program, "qemu-")}
	for _, guest := range guests {
		r.clearGuest(ctx, guest, slices.DeleteFunc(slices.Clone(guest.Disks), isOtherDisk), o)
	}
}

// Sweep clears the files of the stopped guests. libvirt reverts those without calling a hook.
func (r *Remover) Sweep(ctx context.Context) {
	p := r.Ports()
	guests, definitionsErr := p.Definitions()
	now, observeErr := p.Guests.Observe()
	if err := errors.Join(definitionsErr, observeErr); err != nil {
		tolerate.Log(ctx, "search the guests for dirty bitmaps that prevent 'virsh snapshot-revert'", err)
		return
	}
	for _, guest := range guests {
		if now.Liveness(guest.UUID, guest.Name) == running.Gone {
			r.clearGuest(ctx, guest, guest.Disks, occasion{})
		}
	}
}

// Run sweeps at once, which completes an upgrade, and then periodically.
func (r *Remover) Run(ctx context.Context) {
	task.Do(ctx, func() { r.Sweep(ctx) })
	task.Every(sweepPeriod, r.Sweep)(ctx)
}

func (r *Remover) clearGuest(ctx context.Context, guest *domain.Domain, disks []domain.Disk, o occasion) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for _, disk := range disks {
		err := r.clearDisk(ctx, guest, disk, o)
		tolerate.Warn(ctx, "remove the dirty bitmaps of backups from disk "+disk.Target+" of guest "+guest.Name+
			", so 'virsh snapshot-revert' may fail", err)
	}
}
