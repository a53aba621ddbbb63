package move

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// diskAt says which volume a disk is on.
type diskAt string

const (
	onSource diskAt = "source"
	onDest   diskAt = "destination"
	onOther  diskAt = "another volume"
	noGuest  diskAt = "the guest is not running on this host"
	noDisk   diskAt = "the guest has no such disk"
)

// diskStatus of the disk in libvirt's status file.
type diskStatus struct {
	location                diskAt
	mirroring, synchronized bool // a block copy to the destination is active; it is synchronized
	foreignJob              bool // another block job is active
}

// observeLive reads the state of a disk from the status file.
func (k mover) observeLive(plan movePlan, disk moveDisk, destID model.VolumeID) (diskStatus, error) {
	snap, err := k.Guests.Observe()
	if err != nil {
		return diskStatus{}, deps.Undetermined("cannot determine the state of guest %s: %v", plan.Guest, err)
	}
	switch snap.Liveness(plan.UUID, plan.Guest) {
	case running.Gone:
		return diskStatus{location: noGuest}, nil
	case running.Unknown:
		return diskStatus{}, deps.Undetermined("cannot determine whether guest %s is running on %s", plan.Guest, k.Host)
	case running.Alive:
	}
	dom, err := domain.ParseStatus(snap.ByUUID[plan.UUID].XML)
	if err != nil {
		return diskStatus{}, deps.Undetermined("cannot read the disks of guest %s: %v", plan.Guest, err)
	}
	s, _, err := k.observeDisk(dom, disk, disk.target(), destID)
	return s, err
}

func (k mover) observeDisk(dom *domain.Domain, d moveDisk, target string, destID model.VolumeID) (diskStatus, domain.Source, error) {
	for _, disk := range dom.Disks {
		if disk.Target != target {
			continue
		}
		s := diskStatus{location: onOther}
		for at, v := range map[diskAt]struct {
			name string
			id   model.VolumeID
		}{onSource: {d.Volume, d.SourceID}, onDest: {d.Dest, destID}} {
			is, err := k.isAt(disk.Source, v.name, v.id)
			if err != nil {
				return diskStatus{}, disk.Source, err
			}
			if is {
				s.location = at
			}
		}
		if disk.Mirror != nil {
			is, err := k.isAt(*disk.Mirror, d.Dest, destID)
			if err != nil {
				return diskStatus{}, disk.Source, err
			}
			s.mirroring, s.foreignJob, s.synchronized = is, !is, is && disk.MirrorReady
		}
		return s, disk.Source, nil
	}
	return diskStatus{location: noDisk}, domain.Source{}, nil
}

// liveStatus reports synchronized copies as ended. It is called often, so it compares names and does not query LVM.
func (k mover) liveStatus(ctx context.Context, plan movePlan) command.Status {
	total := model.Progress{Phase: "pivoting"}
	copying, mirrors, gone := false, false, true
	where := onSource
	for _, disk := range plan.Disks {
		at, err := k.observeLive(plan, disk, model.VolumeID{})
		if err != nil {
			return command.Status{Where: command.Unknown, Reason: api.OneLine(err.Error())}
		}
		gone = gone && (at.location == noGuest || at.location == noDisk)
		where, mirrors = at.location, mirrors || at.mirroring
		done, end := disk.Size, disk.Size
		if at.mirroring && !at.synchronized {
			copying, done = true, 0
			if j, err := k.Virt.BlockJob(ctx, plan.UUID, disk.target()); err == nil && j.Found {
				done, end = j.Done, j.End
			}
		}
		total.Done, total.Total = total.Done+done, total.Total+end
	}
	switch {
	case gone:
		return command.Status{Where: command.Gone, Reason: string(where)}
	case copying && !k.anyMirrorFailed(plan):
		total.Phase = "copying"
		return command.Status{Where: command.Running, Progress: total}
	case mirrors:
		return command.Status{Where: command.Ended, Reason: "the copy is synchronized", Progress: total}
	}
	return command.Status{Where: command.Ended, Reason: "the disk is on the " + string(where)}
}

// anyMirrorFailed reports whether a block copy has failed, which makes the others useless.
func (k mover) anyMirrorFailed(plan movePlan) bool {
	for _, disk := range plan.Disks {
		if at, err := k.observeLive(plan, disk, model.VolumeID{}); err == nil && at.location == onSource && !at.mirroring {
			return true
		}
	}
	return false
}
