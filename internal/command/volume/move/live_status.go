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
	disk          diskAt
	mirror, ready bool // a block copy to the destination is active; it is synchronized
	foreign       bool // another block job is active
}

// observe reads the state of a disk from the status file.
func (k mover) observe(p movePlan, d moveDisk, destID model.VolumeID) (diskStatus, error) {
	snap, err := k.Guests.Observe()
	if err != nil {
		return diskStatus{}, deps.Undetermined("cannot determine the state of guest %s: %v", p.Guest, err)
	}
	switch snap.Liveness(p.UUID, p.Guest) {
	case running.Gone:
		return diskStatus{disk: noGuest}, nil
	case running.Unknown:
		return diskStatus{}, deps.Undetermined("cannot determine whether guest %s is running on %s", p.Guest, k.Host)
	case running.Alive:
	}
	dom, err := domain.ParseStatus(snap.ByUUID[p.UUID].XML)
	if err != nil {
		return diskStatus{}, deps.Undetermined("cannot read the disks of guest %s: %v", p.Guest, err)
	}
	s, _, err := k.observeDisk(dom, d, d.target(), destID)
	return s, err
}

func (k mover) observeDisk(dom *domain.Domain, d moveDisk, target string, destID model.VolumeID) (diskStatus, domain.Source, error) {
	for _, disk := range dom.Disks {
		if disk.Target != target {
			continue
		}
		s := diskStatus{disk: onOther}
		for at, v := range map[diskAt]struct {
			name string
			id   model.VolumeID
		}{onSource: {d.Volume, d.SourceID}, onDest: {d.Dest, destID}} {
			is, err := k.isAt(disk.Source, v.name, v.id)
			if err != nil {
				return diskStatus{}, disk.Source, err
			}
			if is {
				s.disk = at
			}
		}
		if disk.Mirror != nil {
			is, err := k.isAt(*disk.Mirror, d.Dest, destID)
			if err != nil {
				return diskStatus{}, disk.Source, err
			}
			s.mirror, s.foreign, s.ready = is, !is, is && disk.MirrorReady
		}
		return s, disk.Source, nil
	}
	return diskStatus{disk: noDisk}, domain.Source{}, nil
}

// liveStatus reports synchronized copies as ended. It is called often, so it compares names and does not query LVM.
func (k mover) liveStatus(ctx context.Context, p movePlan) command.Status {
	total := model.Progress{Phase: "pivoting"}
	copying, mirrors, gone := false, false, true
	where := onSource
	for _, d := range p.Disks {
		at, err := k.observe(p, d, model.VolumeID{})
		if err != nil {
			return command.Status{Where: command.Unknown, Reason: api.OneLine(err.Error())}
		}
		gone = gone && (at.disk == noGuest || at.disk == noDisk)
		where, mirrors = at.disk, mirrors || at.mirror
		done, end := d.Size, d.Size
		if at.mirror && !at.ready {
			copying, done = true, 0
			if j, err := k.Virt.BlockJob(ctx, p.UUID, d.target()); err == nil && j.Found {
				done, end = j.Done, j.End
			}
		}
		total.Done, total.Total = total.Done+done, total.Total+end
	}
	switch {
	case gone:
		return command.Status{Where: command.Gone, Reason: string(where)}
	case copying && !k.broken(p):
		total.Phase = "copying"
		return command.Status{Where: command.Running, Progress: total}
	case mirrors:
		return command.Status{Where: command.Ended, Reason: "the copy is synchronized", Progress: total}
	}
	return command.Status{Where: command.Ended, Reason: "the disk is on the " + string(where)}
}

// broken reports whether a block copy has failed, which makes the others useless.
func (k mover) broken(p movePlan) bool {
	for _, d := range p.Disks {
		if at, err := k.observe(p, d, model.VolumeID{}); err == nil && at.disk == onSource && !at.mirror {
			return true
		}
	}
	return false
}
