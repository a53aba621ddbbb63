package move

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/storage"
)

// A live move copies the disks of a running guest with libvirt's block copies, also called mirrors. The tags below apply
// to volumes; source_file.go describes what takes their place for files.
//
// Steps:
//  1. Check all sources again. Create each destination, tagged as incomplete, and start its mirror (startLive).
//  2. Wait until all mirrors are synchronized. If one fails or the command is cancelled before any disk has pivoted,
//     abort the others and remove the destinations (finishLive).
//  3. Store the plan as an intent in the guest's record (pivot).
//  4. Tag each destination with model.TagPivot, and its source as superseded. No guest can now start from either.
//  5. Pause the guest, pivot the disks, list those that have switched in the intent, and resume the guest
//     (commitSwitch). A guest that cannot have a record has no intent, and is not paused.
//  6. For each disk, let the guest's locks follow it, update the definitions on all hosts, and commit the destination
//     (completeLive). A disk that is still on its source is rolled back instead, and the command fails.
//  7. Remove the intent, and release the command's holds.
//
// Commit point: each disk has its own, the pivot in step 5. Other hosts learn of it when the intent is saved. The guest
// is paused between the two, so the end that the intent names has all writes.
//
// After a crash: the mirrors outlive the daemon. The next daemon repeats Finish, which reads from libvirt's status file
// where each disk is, continues from there, and resumes a guest that step 5 has paused.
//
// If the host fails before step 4, the guest can start from its sources, and the executor removes the destinations when
// it returns. From step 4 on, the tags refuse a start until Recover has completed the disks that have switched and undone
// the others. Without a record, only the executor can decide: it goes by its own definition of the guest, which libvirt
// updates at the pivot, and leaves a case of doubt to the administrator (judgeArrival).

// startLive creates the destinations and starts the mirrors that are not running yet.
func (k mover) startLive(ctx context.Context, cmd command.Command, plan movePlan) error {
	// All sources are checked before the first mirror begins.
	sources := make([]storage.Volume, len(plan.Disks))
	for i, disk := range plan.Disks {
		content, err := k.recheckSource(ctx, plan, &disk)
		if err != nil {
			return err
		}
		sources[i] = content
	}

	for i, disk := range plan.Disks {
		if err := k.startMirror(ctx, cmd.Key, plan, disk, sources[i]); err != nil {
			return err
		}
	}
	return nil
}

// recheckSource repeats the checks of the plan, and describes the source as it is now.
func (k mover) recheckSource(ctx context.Context, plan movePlan, disk *moveDisk) (storage.Volume, error) {
	if disk.fromFile() {
		return k.recheckFile(ctx, plan, disk)
	}
	src, err := managedlv.LookupPlanned(ctx, k.Engine, disk.Volume, disk.SourceID)
	if err != nil {
		return storage.Volume{}, err
	}
	return k.describeMovable(ctx, plan, disk, src)
}

// startMirror creates the destination of a disk and starts its mirror, unless the disk has one or has left its source.
func (k mover) startMirror(ctx context.Context, key string, plan movePlan, disk moveDisk, src storage.Volume) error {
	var destVolume model.Volume // zero for a file
	if !disk.toFile() {
		created, err := k.createDest(ctx, plan.work(key), disk, src, 0)
		if err != nil {
			return err
		}
		destVolume = created.Volume
	}

	status, err := k.observeLive(plan, disk, destVolume.ID)
	if err != nil {
		return err
	}
	if status.location != onSource || status.mirroring {
		return nil
	}
	if err := k.prepareGuest(ctx, plan, disk); err != nil {
		return err
	}

	// If the backing images move too, both the new header and the mirror must name their copies.
	var backing []string
	for i := 1; i < len(disk.Chain) && i <= len(src.Backing); i++ {
		backing = append(backing, disk.Chain[i].Path)
		src.Backing[i-1].Path = disk.Chain[i].Path
	}
	if err := k.createMirrorImage(ctx, key, disk, src); err != nil {
		return err
	}
	if growth := disk.growth(src, destVolume.Size); growth > 0 && !disk.fromDevice() { // a device is never changed
		if err := k.growDisk(ctx, plan, disk, src.VirtualSize()+growth); err != nil {
			return err
		}
	}

	stopExpecting := k.Engine.ExpectImage(plan.UUID, pathOf(disk.Dest))
	defer stopExpecting()
	return k.Virt.BlockCopy(ctx, plan.UUID, disk.target(), pathOf(disk.Dest), disk.ToFormat, plan.mirrorBandwidth(), backing...)
}

// prepareGuest activates all images of a paused guest before its first mirror. Later, that mirror would count as another job.
func (k mover) prepareGuest(ctx context.Context, plan movePlan, disk moveDisk) error {
	if disk.target() == plan.Disks[0].target() {
		return k.PausedGuests().ActivatePaused(ctx, plan.UUID)
	}
	return k.Engine.CheckRecorded(plan.UUID)
}

// createMirrorImage prepares the empty image that a mirror fills.
func (k mover) createMirrorImage(ctx context.Context, key string, disk moveDisk, src storage.Volume) error {
	if disk.toFile() {
		return k.createMirrorFile(ctx, key, disk, src)
	}
	return k.Destinations().CreateTarget(ctx, src, managedlv.Device(disk.Dest), disk.ToFormat, true)
}

// growDisk extends a disk in a file, because QEMU mirrors only between equal sizes. It never truncates one.
func (k mover) growDisk(ctx context.Context, plan movePlan, disk moveDisk, size int64) error {
	capacity, err := k.Virt.Capacity(ctx, plan.UUID, disk.target())
	if err != nil {
		return err
	}
	if capacity >= size {
		return nil
	}
	return k.Virt.BlockResize(ctx, plan.UUID, disk.target(), size)
}

// abortMirrors cancels the active mirrors.
func (k mover) abortMirrors(ctx context.Context, plan movePlan) error {
	for _, disk := range plan.Disks {
		status, err := k.observeLive(plan, disk, model.VolumeID{})
		if err != nil {
			return err
		}
		if !status.mirroring {
			continue
		}
		if err := k.Virt.AbortBlockJob(ctx, plan.UUID, disk.target()); err != nil {
			return err
		}
	}
	return nil
}
