package capacity

import (
	"fmt"

	"virtlvm/internal/api"
)

// Remedy is the advice for a VG that is low on space.
const Remedy = "extend the volume group, delete volumes or snapshots, or run 'virtlvm volume compact'"

// Committed returns the space that all volumes would take if the thin ones were full.
func (g Group) Committed() int64 { return g.Size - g.Free + g.Growth }

// Overcommit returns Committed as a multiple of the VG's size.
func (g Group) Overcommit() float64 { return float64(g.Committed()) / float64(max(g.Size, 1)) }

// Warning describes a VG that its thin volumes may soon fill, and is otherwise empty.
func (g Group) Warning() string {
	early := g.WarnPercent > 0 && g.Size-g.Free >= g.Size/100*g.WarnPercent
	if g.Growth <= g.Free || !early && g.Available() > 0 {
		return ""
	}
	state := "low on space"
	if g.Free == 0 {
		state = "full"
	}
	return fmt.Sprintf("volume group %s is %s: %s of %s free, and its thin volumes can grow by %s",
		g.Name, state, api.FormatSize(g.Free), api.FormatSize(g.Size), api.FormatSize(g.Growth))
}

// CheckReserve refuses an allocation that would take from the reserve.
func (g Group) CheckReserve(need int64) error {
	if g.Reserve() == 0 || need <= g.Available() {
		return nil
	}
	return api.Errorf(api.KindBadRequest, "not enough free space in volume group %s: %s required, %s free, of which %s is reserved for thin volumes (thin.reserve_percent); %s",
		g.Name, api.FormatSize(need), api.FormatSize(g.Free), api.FormatSize(min(g.Free, g.Reserve())), Remedy)
}
