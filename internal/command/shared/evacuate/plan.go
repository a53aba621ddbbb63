package evacuate

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/sharedvg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// Describe returns the plan, and the space that the pending volumes need.
func (s Survey) Describe(ctx context.Context) (plan []api.PlannedVolume, need int64) {
	pinned := s.pinned(ctx)
	pending := s.Engine.DescribeAll(ctx, s.Pending)
	unrepaired := withUnusedLayers(pending)
	for _, v := range pending {
		row := s.describeMove(v, cmp.Or(pinned[v.Name()], s.obstacle(v), awaitsRepair(v, unrepaired)))
		plan = append(plan, row)
		need += row.Bytes
	}
	for _, v := range s.Spent {
		plan = append(plan, api.PlannedVolume{Volume: v.Name(), Tier: api.TierDelete, Reason: "an earlier move has left it"})
	}
	return plan, need
}

// describeMove returns the row of a pending volume. obstacle is what would refuse its copy, if anything.
func (s Survey) describeMove(v storage.Volume, obstacle error) api.PlannedVolume {
	row := api.PlannedVolume{
		Volume: v.Name(), Guest: strings.Join(Guests(v), ", "), Tier: api.TierFull, To: cmp.Or(s.ToVG, s.VG), Bytes: v.Size,
	}
	switch {
	case s.PV != "" && sharedvg.PVMoveObstacle(v) == nil:
		row.Reason = "pvmove moves it"
	case obstacle != nil:
		return api.PlannedVolume{Volume: row.Volume, Guest: row.Guest, Tier: api.TierStays, Reason: "cannot move: " + obstacle.Error()}
	case s.Copied(v.Volume):
		row.Tier = api.TierLightweight
		row.Bytes = 0
		row.Reason = "its copy exists"
	case s.ToVG == "":
		row.Reason = "it is in use, so it is copied twice, to keep its name"
	default:
		row.Reason = "it is copied, and the original is deleted"
	}
	return row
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
			return refuse.InUse("guest %s has an unused layer; remove it with %s", guest, api.Advise("virtlvm snapshot repair %s", guest))
		}
	}
	return nil
}

// obstacle predicts the refusals that no other step will remove.
func (s Survey) obstacle(v storage.Volume) error {
	name := v.CopyName(cmp.Or(s.ToVG, s.VG))
	namesake := s.find(func(o model.Volume) bool { return o.Name() == name })
	if exists(namesake) && !namesake.CopyOf(v.Volume) {
		return refuse.InUse("%s already exists", name)
	}
	if isRecord(v.Volume) {
		return nil
	}
	for _, u := range v.Uses {
		isSharedForWriting := u.Running && u.Role == string(model.RoleShareable)
		switch {
		case u.Saved:
			return refuse.SavedImage(u.Guest, u.Host, v.Name())
		case u.Part == api.PartDevice, u.Part == api.PartData, isSharedForWriting:
			return refuse.InUse("it %s", storage.Describe(u))
		}
	}
	return cmp.Or(managedlv.CheckComplete(v.Volume), managedlv.CheckPlain(v.Volume), v.Check(storage.Copy))
}

// Detour estimates the temporary space for the volumes that pvmove cannot move: one guest's images exist twice.
func (s Survey) Detour(ctx context.Context) (most int64) {
	sizes := map[string]int64{} // by guest
	hasCopy := map[string]bool{}
	for _, v := range s.Engine.DescribeAll(ctx, inVG(s.all, s.VG)) {
		isPending := slices.ContainsFunc(s.Pending, func(o model.Volume) bool { return o.ID == v.ID })
		isCopied := isPending && sharedvg.PVMoveObstacle(v) != nil
		isOverlay := len(v.Backing) > 0 // it follows its backing image
		for _, guest := range Guests(v) {
			if isCopied {
				hasCopy[guest] = true
			}
			if isCopied || isOverlay {
				sizes[guest] += v.Size
			}
		}
	}
	for guest := range hasCopy {
		most = max(most, sizes[guest])
	}
	return most
}

// pinned returns the volumes that must keep their paths because one of unknown format looks like their overlay. Its
// header can be guest data, so it can be neither rewritten nor ignored.
func (s Survey) pinned(ctx context.Context) map[string]error {
	suspects, below := s.possibleOverlays(ctx)
	pinned := map[string]error{}
	for i, v := range s.Engine.DescribeAll(ctx, suspects) {
		if len(v.Uses) == 0 && !v.InSnapshots() {
			pinned[below[i]] = refuse.InUse("%s has no known format, but looks like an overlay of it; run %s, or tag it as raw",
				v.Name(), api.Advise("lvchange --addtag %sqcow2 %s", model.TagFormat, v.Name()))
		}
	}
	return pinned
}

// possibleOverlays returns the volumes without a format tag whose header names a volume that changes its path, and those names.
func (s Survey) possibleOverlays(ctx context.Context) (suspects []model.Volume, below []string) {
	if s.ToVG == "" { // every volume keeps its path
		return nil, nil
	}
	readers := map[string]func(string) storage.Reader{} // by VG
	for _, v := range s.all {
		isUsable := !v.HasTag(model.TagSuperseded) && isComplete(v)
		if v.Format() != "" || !isUsable {
			continue
		}
		if readers[v.VG] == nil {
			readers[v.VG] = s.Engine.Readers(ctx, s.Resolver.Root, v.VG)
		}
		parent := s.apparentBacking(ctx, v, readers[v.VG](v.LV))
		if parent.VG == s.VG {
			suspects = append(suspects, v)
			below = append(below, parent.Name())
		}
	}
	return suspects, below
}

// apparentBacking returns the backing volume that a volume would have as a qcow2 image, or the zero Volume.
func (s Survey) apparentBacking(ctx context.Context, v model.Volume, read storage.Reader) model.Volume {
	start, _ := read(storage.Range{Length: 64 << 10}) //nolint:errcheck // other types of LV cannot be read here
	header, err := storage.ParseHeader(start, storage.Qcow2)
	if err != nil || header.Backing == "" {
		return model.Volume{}
	}
	backing := header.Backing
	if !filepath.IsAbs(backing) {
		backing = filepath.Join(managedlv.Device(v.VG), backing)
	}
	parent, _, err := s.GuestDisks().VolumeOf(ctx, &domain.Domain{}, domain.Disk{Source: domain.Source{Path: backing}})
	tolerate.Warn(ctx, "check for overlays of unknown format", err)
	return parent
}
