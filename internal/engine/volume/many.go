package volume

import (
	"context"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/hold"
)

// byVG groups volumes by VG, in the order of their first appearance.
func byVG(vols []model.Volume) (groups [][]model.Volume) {
	for _, v := range vols {
		i := slices.IndexFunc(groups, func(g []model.Volume) bool { return g[0].VG == v.VG })
		if i < 0 {
			i, groups = len(groups), append(groups, nil)
		}
		groups[i] = append(groups[i], v)
	}
	return groups
}

// RemoveAll removes volumes that the command holds exclusively and that have some tags, with one lvremove per VG. The
// caller has verified that nothing depends on them. After an error, some of them may be gone.
func (ed *Editor) RemoveAll(ctx context.Context, w activation.Owner, vols []model.Volume, tags ...string) error {
	ctx = w.Context(ctx)
	stillTagged := func(planned, now model.Volume) (bool, error) {
		if now.ID != planned.ID {
			return false, noLongerExists(planned)
		}
		if slices.ContainsFunc(tags, func(tag string) bool { return !now.HasTag(tag) }) {
			return false, changedMeanwhile(planned)
		}
		return true, nil
	}
	for _, group := range byVG(vols) {
		removed, err := ed.removeHeld(ctx, w, group, stillTagged)
		for _, v := range removed {
			ed.Log.Info("removed a volume", "volume", v.Name(), "uuid", v.ID.LV, "command", w.Key)
		}
		ed.Holds.ApplyWhere(context.WithoutCancel(ctx), hold.Release, func(h model.Hold) bool {
			return h.Owner == w.ID() && contains(removed, h.Target())
		})
		if err != nil {
			return err
		}
	}
	return nil
}
