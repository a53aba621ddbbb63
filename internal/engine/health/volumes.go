package health

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// Volume describes why a held volume is not in its wanted mode.
type Volume struct {
	Pending  api.Unwanted // zero until SetPending
	Conflict model.Holder // the host that prevents an exclusive lock, if any

	failure  string
	failedAt time.Time
}

// Volume returns the record of a volume, which is zero if nothing is wrong.
func (b *Board) Volume(id model.VolumeID) Volume {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.volumes[id]
}

func (b *Board) update(id model.VolumeID, change func(*Volume)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	v := b.volumes[id]
	change(&v)
	b.volumes[id] = v
}

// SetFailure records why volumes could not be brought to their wanted mode.
func (b *Board) SetFailure(vols []model.Volume, err error) {
	text := api.OneLine(err.Error())
	for _, v := range vols {
		if b.Volume(v.ID).failure != text {
			b.env.Log.Warn("volume is not in the required state", "volume", v.Name(), "reason", text)
		}
		b.update(v.ID, func(v *Volume) { v.failure, v.failedAt = text, b.env.Now() })
	}
}

// Failure returns the last failure of a volume, or else the problem of its VG.
func (b *Board) Failure(v model.Volume) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return cmp.Or(b.volumes[v.ID].failure, b.vgs[v.VG])
}

// SetConflict records the host that shares a volume which this host needs exclusively.
func (b *Board) SetConflict(id model.VolumeID, h model.Holder) {
	b.update(id, func(v *Volume) { v.Conflict = h })
}

// SetPending reports a volume that is not in its wanted mode. The reason is err, or else the last failure. A volume
// that is already pending keeps its start time.
func (b *Board) SetPending(id model.VolumeID, u api.Unwanted, err error) {
	b.update(id, func(v *Volume) {
		u.Since, u.Reason, u.Failed = cmp.Or(v.Pending.Since, u.Since), v.failure, v.failedAt
		if err != nil {
			u.Reason, u.Failed = api.OneLine(err.Error()), b.env.Now()
		}
		v.Pending = u
	})
}

// PruneVolumes drops the records of the volumes that are not in keep.
func (b *Board) PruneVolumes(keep map[model.VolumeID]bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.volumes, func(id model.VolumeID, _ Volume) bool { return !keep[id] })
}

// SetNextPass records when pending volumes are retried. The zero time means now.
func (b *Board) SetNextPass(at time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.nextPass = at
}

// Pending returns the volumes that are not in their wanted mode, sorted by name.
func (b *Board) Pending() []api.Unwanted {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := []api.Unwanted{}
	for _, v := range b.volumes {
		if v.Pending.Next != "" {
			v.Pending.NextTry = b.nextPass
		}
		if v.Pending.Volume != "" {
			all = append(all, v.Pending)
		}
	}
	slices.SortFunc(all, func(a, b api.Unwanted) int { return cmp.Compare(a.Volume, b.Volume) })
	return all
}
