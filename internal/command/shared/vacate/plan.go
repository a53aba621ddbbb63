package vacate

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// Describe returns the plan, and the space that the pending volumes need.
func (s Survey) Describe(ctx context.Context) (plan []api.PlannedVolume, need int64) {
	pinned := s.pinned(ctx)
	pending := s.Engine.DescribeAll(ctx, s.Pending)
	unrepaired := withUnusedLayers(pending)
	for _, content := range pending {
		v := content.Volume
		row := api.PlannedVolume{Volume: v.Name(), Guest: strings.Join(Guests(content), ", "), Tier: api.TierFull, To: cmp.Or(s.ToVG, s.VG), Bytes: v.Size}
		err := pinned[v.Name()]
		if err == nil {
			err = cmp.Or(s.obstacle(content), awaitsRepair(content, unrepaired))
		}
		switch {
		case s.PV != "" && deps.PVMoveObstacle(content) == nil:
			row.Reason = "pvmove moves it"
		case err != nil:
			row.Tier, row.To, row.Bytes, row.Reason = api.TierStays, "", 0, "cannot move: "+err.Error()
		case s.Copied(v):
			row.Tier, row.Bytes, row.Reason = api.TierLightweight, 0, "its copy exists"
		case s.ToVG == "":
			row.Reason = "it is in use, so it is copied twice, to keep its name"
		default:
			row.Reason = "it is copied, and the original is deleted"
		}
		plan, need = append(plan, row), need+row.Bytes
	}
	for _, v := range s.Spent {
		plan = append(plan, api.PlannedVolume{Volume: v.Name(), Tier: api.TierDelete, Reason: "an earlier move has left it"})
	}
	return plan, need
}

// withUnusedLayers returns the guests whose snapshots have yet to remove one of some volumes.
func withUnusedLayers(volumes []storage.Volume) (guests []string) {
	for _, v := range volumes {
		if guest := v.UnusedBy(); guest != "" {
			guests = append(guests, guest)
		}
	}
	return guests
}

// awaitsRepair predicts the refusal of an unused layer, and of the other volumes of its guest.
func awaitsRepair(v storage.Volume, unrepaired []string) error {
	for _, guest := range append(Guests(v), v.UnusedBy()) {
		if slices.Contains(unrepaired, guest) {
			return deps.InUse("guest %s has an unused layer; remove it with %s", guest, api.Advise("virtlvm snapshot repair %s", guest))
		}
	}
	return nil
}

// obstacle predicts the refusals that no other step will remove.
func (s Survey) obstacle(v storage.Volume) error {
	name := v.CopyName(cmp.Or(s.ToVG, s.VG))
	if other := s.find(func(o model.Volume) bool { return o.Name() == name }); other.VG != "" && !other.CopyOf(v.Volume) {
		return deps.InUse("%s already exists", name)
	}
	if isRecord(v.Volume) {
		return nil
	}
	for _, u := range v.Uses {
		switch {
		case u.Saved:
			return deps.SavedImage(u.Guest, u.Host, v.Name())
		case u.Part == api.PartDevice, u.Part == api.PartData, u.Running && u.Role == string(model.RoleShareable):
			return deps.InUse("it %s", storage.Describe(u))
		}
	}
	return cmp.Or(deps.CheckComplete(v.Volume), deps.CheckPlain(v.Volume), v.Check(storage.Copy))
}

// Detour estimates the temporary space for the volumes that pvmove cannot move: one guest's images exist twice.
func (s Survey) Detour(ctx context.Context) (most int64) {
	byGuest, copied := map[string]int64{}, map[string]bool{}
	for _, v := range s.Engine.DescribeAll(ctx, slices.DeleteFunc(slices.Clone(s.all), func(v model.Volume) bool { return v.VG != s.VG })) {
		moves := deps.PVMoveObstacle(v) != nil && slices.ContainsFunc(s.Pending, func(o model.Volume) bool { return o.ID == v.ID })
		for _, guest := range Guests(v) {
			if copied[guest] = copied[guest] || moves; moves || len(v.Backing) > 0 { // an overlay follows its backing image
				byGuest[guest] += v.Size
			}
			if copied[guest] {
				most = max(most, byGuest[guest])
			}
		}
	}
	return most
}

// pinned returns the volumes that must keep their paths because one of unknown format looks like their overlay. Its
// header can be guest data, so it can be neither rewritten nor ignored.
func (s Survey) pinned(ctx context.Context) map[string]error {
	var suspects []model.Volume
	var below []string
	readers, pinned := map[string]func(string) storage.Reader{}, map[string]error{}
	for _, v := range s.all {
		if s.ToVG == "" || v.Format() != "" || v.HasTag(model.TagSuperseded) || deps.CheckComplete(v) != nil {
			continue
		}
		if readers[v.VG] == nil {
			readers[v.VG] = s.Engine.Readers(ctx, s.Resolver.Root, v.VG)
		}
		start, _ := readers[v.VG](v.LV)(storage.Range{Length: 64 << 10}) //nolint:errcheck // other types of LV cannot be read here
		h, err := storage.ParseHeader(start, storage.Qcow2)
		if err != nil || h.Backing == "" {
			continue
		}
		if !filepath.IsAbs(h.Backing) {
			h.Backing = filepath.Join(deps.Device(v.VG), h.Backing)
		}
		parent, _, unread := s.VolumeOf(ctx, &domain.Domain{}, domain.Disk{Source: domain.Source{Path: h.Backing}})
		tolerate.Warn(ctx, "check for overlays of unknown format", unread)
		if parent.VG == s.VG {
			suspects, below = append(suspects, v), append(below, parent.Name())
		}
	}
	for i, v := range s.Engine.DescribeAll(ctx, suspects) {
		if len(v.Uses) == 0 && !v.InSnapshots() {
			pinned[below[i]] = deps.InUse("%s has no known format, but looks like an overlay of it; run %s, or tag it as raw",
				v.Name(), api.Advise("lvchange --addtag %sqcow2 %s", model.TagFormat, v.Name()))
		}
	}
	return pinned
}
