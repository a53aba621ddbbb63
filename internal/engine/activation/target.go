package activation

import (
	"sort"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
)

// target is a held volume with its wanted and actual state.
type target struct {
	volume model.Volume // see model.Hold.Target
	holds  []model.Hold
	want   model.LockMode
	have   model.Actual
	lockd  bool // see locking.Capabilities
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
			j = &target{volume: h.Target(), want: model.ModeOff, lockd: rc.Locks.For(vg).Capabilities().Lockd}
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

// done reports whether the volume is in its wanted mode. An orphaned lock never is.
func (j target) done() bool { return j.have.Is(j.want) }

// next returns the command that reconciliation tries next, if any.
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

// due reports whether reconciliation may change the volume. It does not activate for a retained hold or for a guest
// whose QEMU has not been observed.
func (j target) due() bool {
	if j.want == model.ModeOff {
		return true
	}
	for _, h := range j.holds {
		if h.Owner == model.OwnerRetained || j.lost(h) {
			continue // never reacquired
		}
		if h.Phase != model.PhaseEnding && (h.Attempt.Seen || !model.IsGuest(h.Owner)) {
			return true
		}
	}
	return false
}

// lost reports whether a command's volume was deactivated or lost its lock. Others may have written it since, so it
// must not be reacquired silently.
func (j target) lost(h model.Hold) bool {
	isHeldByCommand := hold.IsCommand(h) && h.Phase == model.PhaseHeld
	hasNoLock := j.have.Is(model.ModeOff) || activeWithoutLock(j.have)
	return isHeldByCommand && j.lockd && hasNoLock
}
