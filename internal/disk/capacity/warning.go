package capacity

import (
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
)

// Committed returns the space that all volumes would take if the thin ones were full.
func (g Group) Committed() int64 { return g.Size - g.Free + g.Growth }

// Overcommit returns Committed as a multiple of the VG's size.
func (g Group) Overcommit() float64 { return float64(g.Committed()) / float64(max(g.Size, 1)) }

// Problem reports a VG that its thin volumes may soon fill, and is otherwise nil. Its remedy names the gains.
func (g Group) Problem(gains ...api.SpaceGain) *alarm.Problem {
	early := g.WarnPercent > 0 && g.Size-g.Free >= g.Size/100*g.WarnPercent
	if g.Growth <= g.Free || !early && g.Available() > 0 {
		return nil
	}
	t := alarm.SpaceLow
	if g.Free == 0 {
		t = alarm.SpaceFull
	}
	detail := fmt.Sprintf("%s of %s free, and its thin volumes can grow by %s",
		api.FormatSize(g.Free), api.FormatSize(g.Size), api.FormatSize(g.Growth))
	remedy := Remedy(g.Name, gains...)
	return t.Raise(alarm.About{VG: g.Name, Detail: detail, Remedy: remedy.Message, Advised: remedy.Remedies})
}

// CheckReserve refuses an allocation that would take from the reserve.
func (g Group) CheckReserve(need int64) error {
	if g.Reserve() == 0 || need <= g.Available() {
		return nil
	}
	return api.Errorf(api.KindBadRequest, "not enough free space in volume group %s: %s required, %s free, of which %s is reserved for thin volumes (thin.reserve_percent); %s",
		g.Name, api.FormatSize(need), api.FormatSize(g.Free), api.FormatSize(min(g.Free, g.Reserve())), Remedy(g.Name))
}

// NoSpace returns the error for a VG with too little free space.
func NoSpace(vg string, need, free int64) error {
	return api.Errorf(api.KindBadRequest, "not enough free space in volume group %s: %s required, %s free; %s",
		vg, api.FormatSize(need), api.FormatSize(free), Remedy(vg))
}
