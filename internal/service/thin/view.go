package thin

import (
	"cmp"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// view is a guest as its status file describes it.
type view struct {
	running.Guest
	layers []layer
}

// layer is a qcow2 image that QEMU writes.
type layer struct {
	source    domain.Source
	disk      string
	jobTarget bool
	mirrorOf  string // path of the top image, for the target of a copy or an active commit
}

// writtenLayers lists the targets of jobs first, because they are the most urgent.
func writtenLayers(d *domain.Domain) (all []layer) {
	for _, disk := range d.Disks {
		for _, im := range disk.Images() {
			s := im.Source
			if disk.Firmware() || s.Format != storage.Qcow2 || s.Sliced || s.Empty() || im.Role.Mode() != model.ModeEX {
				continue
			}
			l := layer{
				source: domain.Source{Path: s.Path, Pool: s.Pool, Volume: s.Volume},
				disk:   cmp.Or(disk.Job.Disk, disk.Target), jobTarget: im.Role == model.RoleMirror,
			}
			if l.jobTarget && disk.Mirror != nil && !disk.MirrorReady {
				l.mirrorOf = disk.Source.Path
			}
			if l.jobTarget {
				all = slices.Insert(all, 0, l)
			} else {
				all = append(all, l)
			}
		}
	}
	return all
}

// needsCheck reports whether a change since an earlier view matters. Of a backup, only the first sight of each image that it
// writes does, and queries would delay it.
func (v view) needsCheck(o view) bool {
	switch {
	case v.State != o.State || v.Reason != o.Reason:
		return true
	case v.Job.Async == domain.JobBackup, o.Job.Async == domain.JobBackup && v.Job.Async == "none":
		return slices.ContainsFunc(v.layers, func(l layer) bool { return !slices.Contains(o.layers, l) })
	}
	return v.Job.Async != o.Job.Async || !slices.Equal(v.layers, o.layers)
}

func (v view) pausedByError() bool { return v.State == "paused" && v.Reason == "ioerror" }

func (v view) migratingOut() bool { return v.Job.Async == "migration out" }

// savingMemory reports whether a snapshot is writing the guest's memory, possibly into an image.
func (v view) savingMemory() bool { return v.State == "paused" && v.Job.Async == "snapshot" }

// arriving reports whether the guest has yet to run on this host. libvirt answers no queries until then.
func (v view) arriving() bool { return v.Job.Async == "start" || v.Job.Async == "migration in" }

// memory returns the size of the guest's memory in bytes, or 0 if it is unknown.
func (v view) memory() int64 {
	d, _ := v.Details() //nolint:errcheck // the engine reports an unreadable status file
	return d.Memory << 10
}
