package activation

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
)

// reportPending updates the list of volumes that are not in their wanted mode.
func (rc *Reconciler) reportPending(targets []target, err error) {
	for _, j := range targets {
		if !j.done() {
			rc.Health.SetPending(j.volume.ID, rc.pending(j, j.have.String()), err)
		}
	}
	rc.Holds.View(func(holds hold.Set) {
		keep := map[model.VolumeID]bool{}
		for h := range holds.All() {
			keep[h.Volume] = true
		}
		for _, j := range targets {
			keep[j.volume.ID] = keep[j.volume.ID] && !j.done()
		}
		rc.Health.PruneVolumes(keep)
	})
}

// pendingSince returns when a volume became pending: when its guest or migration ended, or else now.
func (rc *Reconciler) pendingSince(j target) time.Time {
	since := rc.Now()
	for _, h := range j.holds {
		ended := h.Phase == model.PhaseHeld && j.have.Is(model.ModeSH) && rc.History.Reached(h.Owner, model.StepSwitched, model.StepTakenBack)
		at := time.UnixMilli(h.Since)
		isEarlier := h.Since > 0 && at.Before(since)
		if isEarlier && (ended || j.want == model.ModeOff) {
			since = at
		}
	}
	return since
}

// reportUnobservable reports an inaccessible VG, and its releasing volumes as pending.
func (rc *Reconciler) reportUnobservable(vg string, err error) {
	rc.Health.SetVG(vg, err)
	for _, j := range rc.targets(vg, inventory.Observation{}) {
		if j.want == model.ModeOff && rc.Health.Volume(j.volume.ID).Pending.Volume == "" {
			rc.Health.SetPending(j.volume.ID, rc.pending(j, "unknown"), err)
		}
	}
}

func guestsOf(holds []model.Hold) string {
	seen := map[string]bool{}
	for _, h := range holds {
		seen[h.Guest] = true
	}
	return strings.Join(slices.Sorted(maps.Keys(seen)), ", ")
}

func (rc *Reconciler) pending(j target, actual string) api.Unwanted {
	return api.Unwanted{Volume: j.volume.Name(), Guest: guestsOf(j.holds), Wanted: string(j.want), Actual: actual, Since: rc.pendingSince(j), Next: j.next()}
}

func (rc *Reconciler) stillActiveError(v model.Volume, now inventory.Observation) error {
	reason := cmp.Or(rc.Health.Failure(v), now.OfVolume(v).String())
	return api.Errorf(api.KindInUse, "cannot deactivate %s yet: %s; virtlvm retries automatically", v.Name(), reason)
}
