package status

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/rotation"
	"virtlvm/internal/base/view"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/san/lvm"
)

// Spaces returns the capacity of the managed VGs without any I/O.
func (rp *Reporter) Spaces() (all []capacity.Group) {
	for _, vg := range rp.Scope.VGs() {
		if rp.Scope.IsManaged(vg.Name) {
			all = append(all, rp.Catalog.KnownSpace(vg))
		}
	}
	return all
}

// SpaceAlarms reports the VGs that are low on space or have too many volumes, without any I/O.
func (rp *Reporter) SpaceAlarms() (all []api.Alarm) {
	for _, g := range rp.Spaces() {
		problem := g.Problem()
		if problem != nil {
			problem = g.Problem(rp.gains(g)...)
		}
		crowded := capacity.ManyVolumes(g.Name, len(rp.Catalog.LastListing(g.Name).ByName))
		all = append(all, alarm.Render(rp.Host, problem, g.Metadata.Problem(g.Name), crowded)...)
	}
	return all
}

// gains returns the ways to free space in a VG, according to the last listings and estimates.
func (rp *Reporter) gains(g capacity.Group) []api.SpaceGain {
	disks := model.Disks{}
	for _, other := range rp.Spaces() {
		for _, v := range rp.Catalog.LastListing(other.Name).ByName {
			disks[v.ID.LV] = v
		}
	}
	value, _ := rp.estimates.Load(g.Name)
	reclaimable, _ := value.(map[string]int64)
	return g.Gains(disks, reclaimable)
}

// ThinVolumes returns the names and sizes of the thin volumes of a VG without any I/O.
func (rp *Reporter) ThinVolumes(vg string) (all []api.Volume) {
	for _, v := range rp.Catalog.LastListing(vg).ByName {
		if v = rp.Catalog.Identified(v); v.Thin() {
			all = append(all, api.Volume{Name: v.Name(), Size: v.Size, VirtualSize: v.TaggedSize(), Used: rp.usedBy(v)})
		}
	}
	return all
}

// SurveySpace rereads what Spaces and ThinVolumes report, which other hosts change too.
func (rp *Reporter) SurveySpace(ctx context.Context) {
	ctx = view.Ensure(ctx)
	isDue := rp.dueForSurvey()
	for _, g := range rp.Spaces() {
		inv, err := rp.Catalog.List(ctx, g.Name)
		if err != nil || inv == nil { // reconciliation reports an unreadable VG
			continue
		}
		rp.measure(ctx, inv, isDue)
		if rp.Catalog.KnownSpace(lvm.VG{Name: g.Name}).Problem() != nil { // only its alarm needs the estimates
			rp.reclaimable(ctx, inv)
		}
	}
}

// measure records the used size of the thin volumes of a VG. Those that it has measured before and that are not due keep theirs.
func (rp *Reporter) measure(ctx context.Context, inv *inventory.Listing, isDue func(model.Volume) bool) {
	rp.identify(ctx, inv)
	var thin []model.Volume
	for _, v := range inv.ByName {
		if rp.Catalog.Identified(v).Thin() {
			thin = append(thin, v)
		}
	}

	open := rp.Catalog.Readers(ctx, rp.Disks.Resolver.Root, inv.VG)
	sizes := make([]int64, len(thin))
	_ = env.ReadEach(len(thin), func(i int) error { //nolint:errcheck // an unreadable image has the size 0
		sizes[i] = rp.usedBy(thin[i])
		if sizes[i] == 0 || isDue(thin[i]) {
			sizes[i] = usedSize(open(thin[i].LV))
		}
		return nil
	})
	used := map[model.VolumeID]int64{}
	for i, v := range thin {
		used[v.ID] = sizes[i]
	}
	rp.used.Store(inv.VG, used)
}

// dueForSurvey selects the volumes that the next survey measures: those that are held here, and a share of the others, which in a
// cluster of the usual size is all of them.
func (rp *Reporter) dueForSurvey() func(model.Volume) bool {
	const perSurvey = 2 * rotation.Guests // a disk and a record
	total := 0
	for _, g := range rp.Spaces() {
		total += len(rp.Catalog.LastListing(g.Name).ByName)
	}
	turn := int(rp.surveys.Add(1))
	holds := rp.holdsByVolume()
	return func(v model.Volume) bool {
		return len(holds[v.ID]) > 0 || rotation.IsDue(v.ID.LV, total, perSurvey, turn)
	}
}

// usedSize returns 0 for an unreadable image.
func usedSize(read storage.Reader) int64 {
	u, _ := storage.ParseUsage(read) //nolint:errcheck // it is only shown
	return u.Used
}

func (rp *Reporter) usedBy(v model.Volume) int64 {
	value, _ := rp.used.Load(v.VG)
	used, _ := value.(map[model.VolumeID]int64)
	return used[v.ID]
}

// reclaimable estimates the space that compacting each writable thin volume of a VG would return, by LV name. It also
// keeps the result for the alarm.
func (rp *Reporter) reclaimable(ctx context.Context, inv *inventory.Listing) map[string]int64 {
	all, open := map[string]int64{}, rp.Catalog.Readers(ctx, rp.Disks.Resolver.Root, inv.VG)
	space := rp.Catalog.KnownSpace(lvm.VG{Name: inv.VG})
	for _, v := range inv.ByName {
		if v = rp.Catalog.Identified(v); !v.Thin() || v.Retired() || v.Template() {
			continue
		}
		const otherMetadata = 1 << 20
		g := space
		g.Extent, g.Free = v.VGExtentSize, g.Free+v.Size
		if size, err := storage.EstimateCopy(open(v.LV)); err == nil {
			all[v.LV] = max(0, v.Size-g.ThinSize(v.TaggedSize(), size+otherMetadata))
		}
	}
	rp.estimates.Store(inv.VG, all)
	return all
}
