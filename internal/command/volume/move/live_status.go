package move

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/seed"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// diskAt says where a guest has a disk. The values appear in messages.
type diskAt string

const (
	onSource diskAt = "source"
	onDest   diskAt = "destination"
	onOther  diskAt = "another volume"
	noGuest  diskAt = "the guest is not running on this host"
	noDisk   diskAt = "the guest has no such disk"
)

// diskStatus is the state of a disk in libvirt's status file, or in a definition.
type diskStatus struct {
	location     diskAt
	mirroring    bool // a block copy to the destination is active
	synchronized bool // that block copy is ready for the pivot
	foreignJob   bool // another block job is active
	isSeed       bool // of cloud-init
}

// observeLive reads the state of a disk from the status file. With a zero destID, it identifies the destination by its name.
func (k mover) observeLive(plan movePlan, disk moveDisk, destID model.VolumeID) (diskStatus, error) {
	guests, err := k.Guests.Observe()
	if err != nil {
		return diskStatus{}, refuse.Undetermined("cannot determine the state of guest %s: %v", plan.Guest, err)
	}
	switch guests.Liveness(plan.UUID, plan.Guest) {
	case running.Gone:
		return diskStatus{location: noGuest}, nil
	case running.Unknown:
		return diskStatus{}, refuse.Undetermined("cannot determine whether guest %s is running on %s", plan.Guest, k.Host)
	case running.Alive:
	}

	dom, err := domain.ParseStatus(guests.ByUUID[plan.UUID].XML)
	if err != nil {
		return diskStatus{}, refuse.Undetermined("cannot read the disks of guest %s: %v", plan.Guest, err)
	}
	status, _, err := k.observeDisk(dom, disk, disk.target(), destID)
	return status, err
}

// observeDisk returns the state and the <source> of the disk that a domain has at a target.
func (k mover) observeDisk(dom *domain.Domain, disk moveDisk, target string, destID model.VolumeID) (diskStatus, domain.Source, error) {
	for _, device := range dom.Disks {
		if device.Target == target {
			status, err := k.statusOf(device, disk, destID)
			return status, device.Source, err
		}
	}
	return diskStatus{location: noDisk}, domain.Source{}, nil
}

// statusOf compares a domain's disk, and its mirror, with the ends of the move.
func (k mover) statusOf(device domain.Disk, disk moveDisk, destID model.VolumeID) (diskStatus, error) {
	atSource, err := k.isAt(device.Source, disk.Volume, disk.SourceID)
	if err != nil {
		return diskStatus{}, err
	}
	atDest, err := k.isAt(device.Source, disk.Dest, destID)
	if err != nil {
		return diskStatus{}, err
	}

	status := diskStatus{location: onOther, isSeed: device.Serial == seed.Serial}
	switch {
	case atDest:
		status.location = onDest
	case atSource:
		status.location = onSource
	}
	if device.Mirror == nil {
		return status, nil
	}

	mirrorsToDest, err := k.isAt(*device.Mirror, disk.Dest, destID)
	if err != nil {
		return diskStatus{}, err
	}
	status.mirroring = mirrorsToDest
	status.synchronized = mirrorsToDest && device.MirrorReady
	status.foreignJob = !mirrorsToDest
	return status, nil
}

// liveStatus reports synchronized mirrors as ended. It is called often, so it compares names and does not query LVM.
func (k mover) liveStatus(ctx context.Context, plan movePlan) command.Status {
	progress := model.Progress{Phase: "pivoting"}
	var anyPresent, anyMirroring, anyBehind bool
	lastLocation := onSource
	for _, disk := range plan.Disks {
		status, err := k.observeLive(plan, disk, model.VolumeID{})
		if err != nil {
			return command.Status{State: command.Unknown, Reason: api.OneLine(err.Error())}
		}
		lastLocation = status.location
		if status.location != noGuest && status.location != noDisk {
			anyPresent = true
		}
		if status.mirroring {
			anyMirroring = true
		}

		if status.mirroring && !status.synchronized {
			anyBehind = true
			done, total := k.mirrorProgress(ctx, plan, disk)
			progress.Done += done
			progress.Total += total
		} else {
			progress.Done += disk.Size
			progress.Total += disk.Size
		}
	}

	switch {
	case !anyPresent:
		return command.Status{State: command.Gone, Reason: string(lastLocation)}
	case anyBehind && !k.anyMirrorFailed(plan):
		progress.Phase = "mirroring" // not the phase of the job, so that the percentage starts again
		return command.Status{State: command.Running, Progress: progress}
	case anyMirroring:
		return command.Status{State: command.Ended, Reason: "the copy is synchronized", Progress: progress}
	}
	return command.Status{State: command.Ended, Reason: "the disk is on the " + string(lastLocation)}
}

// mirrorProgress returns the progress of a mirror in bytes. If libvirt does not report it, nothing counts as done.
func (k mover) mirrorProgress(ctx context.Context, plan movePlan, disk moveDisk) (done, total int64) {
	blockJob, err := k.Virt.BlockJob(ctx, plan.UUID, disk.target())
	if err != nil || !blockJob.Found {
		return 0, disk.Size
	}
	return blockJob.Done, blockJob.End
}

// anyMirrorFailed reports whether a mirror has failed, which makes the others useless.
func (k mover) anyMirrorFailed(plan movePlan) bool {
	for _, disk := range plan.Disks {
		status, err := k.observeLive(plan, disk, model.VolumeID{})
		if err == nil && status.location == onSource && !status.mirroring {
			return true
		}
	}
	return false
}
