package activation

import (
	"sort"

	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/model"
)

// target is one held volume, what its holds want together, and what there is.
type target struct {
	volume model.Volume // from the holds: ids, names, lock
	holds  []model.Hold
	want   model.LockMode
	have   model.Actual
	// claimed: of a VG without lvmlockd, see Members.
	claimed bool
}

// targets groups the holds of a VG by volume.
func (rc *Reconciler) targets(vg string, now inventory.Observation) []target {
	byVolume := map[model.VolumeID]*target{}
	for h := range rc.Holds.All() {
		if h.VG() != vg {
			continue
		}
		j := byVolume[h.Volume]
		if j == nil {
			j = &target{volume: h.Target(), want: model.ModeOff, claimed: rc.Scope.Claimed(vg)}
			byVolume[h.Volume] = j
		}
		j.holds = append(j.holds, h)
		j.want = j.want.Max(h.Wanted())
	}
	all := make([]target, 0, len(byVolume))
	for _, j := range byVolume {
		j.have = now.OfVolume(j.volume)
		all = append(all, *j)
	}
	sort.Slice(all, func(a, b int) bool { return all[a].volume.Name() < all[b].volume.Name() })
	return all
}

// done: as wanted. An orphaned lock is never done.
func (j target) done() bool { return j.have.Is(j.want) }

// next is what is tried next to bring the volume to its wanted mode; "": nothing, as long as
// a start that takes its locks by itself is being decided.
func (j target) next() string {
	switch {
	case !j.due():
		return ""
	case j.want == model.ModeEX:
		return "lvchange -aey"
	case j.want == model.ModeSH:
		return "lvchange -asy"
	}
	return "lvchange -an"
}

// due: a start that is still being decided takes its locks by itself, and one that never
// became a QEMU gets none, nor does a hold for nobody.
func (j target) due() bool {
	if j.want == model.ModeOff {
		return true
	}
	for _, h := range j.holds {
		if h.Owner == model.OwnerRetained || j.lost(h) {
			continue // never taken again
		}
		if h.Phase != model.PhaseEnding && (h.Attempt.Seen || !model.IsGuest(h.Owner)) {
			return true
		}
	}
	return false
}

// lost: somebody has deactivated a volume that a command held, or its lock was lost. Others may have written it
// since, so that the command must not have it again and think that it always had.
func (j target) lost(h model.Hold) bool {
	_, _, isCommand := model.CommandOf(h.Owner)
	return isCommand && h.Phase == model.PhaseHeld && !j.claimed && (j.have.Is(model.ModeOff) || activeWithoutLock(j.have))
}
