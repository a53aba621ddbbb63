package lifecycle

import (
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/running"
)

// BarResume makes the gate refuse every resume of a guest, for a command that holds its record and switches its disks.
func (ad *Adopter) BarResume(uuid, reason string) error { return ad.Gate.Bar(uuid, reason) }

// AllowResume undoes BarResume.
func (ad *Adopter) AllowResume(uuid string) error { return ad.Gate.Lift(uuid) }

// liftAbandonedBar lets a guest resume whose command has ended without AllowResume, as after 'virtlvm command resolve'.
func (ad *Adopter) liftAbandonedBar(g running.Guest) {
	if g.State != "paused" || !ad.Holds.Loaded() {
		return
	}
	ofCommand := func(h model.Hold) bool {
		_, guest, _ := model.CommandOf(h.Owner)
		return guest == g.UUID && h.Phase != model.PhaseEnding
	}
	state, err := ad.Gate.Read(g.UUID)
	if err == nil && state.Bar != "" && !ad.Holds.Any(ofCommand) {
		err = ad.AllowResume(g.UUID)
	}
	if err != nil {
		ad.Log.Warn("cannot check whether a command keeps a guest paused", "guest", g.Name, "err", err)
	}
}
