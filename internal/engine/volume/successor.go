package volume

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/lazy"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/san/lvm"
)

// lastReadableCopy objects if a volume is superseded by one that this host cannot read.
// allDisks returns those of the managed VGs, to which it adds successors that have vanished.
func (ins *Inspector) lastReadableCopy(ctx context.Context, v model.Volume, allDisks func() model.Disks) objection {
	if !v.HasTag(model.TagSuperseded) {
		return objection{}
	}
	disks := allDisks()
	ins.addVanished(ctx, disks, v)
	err := disks.CheckSuccessors(v, func(successor model.Volume) error { return ins.probe(ctx, successor) })
	if err == nil {
		return objection{}
	}
	untag := api.Advise("lvchange --deltag %s %s", model.TagSuperseded, v.Name())
	return objection{
		property: fmt.Sprintf("may be the only readable copy of its disk, because %v", err),
		advice:   api.Textf("restore that storage or, to make the older data an ordinary volume, run %s", untag),
	}
}

// lazyDisks returns the argument of lastReadableCopy.
func lazyDisks(all []model.Volume) func() model.Disks {
	return lazy.Value(func() model.Disks { return model.DisksOf(all) })
}

// addVanished adds the successors of a volume that were last seen in a VG which is missing now.
func (ins *Inspector) addVanished(ctx context.Context, disks model.Disks, v model.Volume) {
	remembered := slices.Concat(ins.Catalog.CachedTagged(disks.Of(v).Tag()), ins.Catalog.CachedTagged(model.TagCopyOf+v.ID.LV))
	for _, other := range remembered {
		if _, isListed := disks[other.ID.LV]; isListed {
			continue
		}
		if _, err := ins.Catalog.ResolveName(ctx, other.Name()); inventory.IsMissingVG(err) {
			disks[other.ID.LV] = other
		}
	}
}

// probe reads the first block of each area of a volume from its LUN. It needs no lock, so a guest may be running elsewhere.
func (ins *Inspector) probe(ctx context.Context, v model.Volume) error {
	now, err := ins.Catalog.ResolveName(ctx, v.Name())
	if inventory.IsMissingVG(err) {
		return fmt.Errorf("volume group %s is missing", v.VG)
	}
	if err != nil {
		return err
	}
	if err := now.CheckPresent(); err != nil {
		return err
	}
	areas, err := ins.areasOf(ctx, now)
	if err != nil {
		return err
	}

	if len(areas) == 0 {
		return ins.checkComplete(ctx, v.VG)
	}

	const block = 4096
	for _, area := range areas {
		if _, err := storage.Read(ctx, ins.Disks.Resolver.Root+area.Device, storage.Range{Offset: area.Offset, Length: block}); err != nil {
			return err
		}
	}
	return nil
}

// areasOf locates all areas of a linear volume, the first of a striped one, and none of the other types.
func (ins *Inspector) areasOf(ctx context.Context, v model.Volume) ([]lvm.Extent, error) {
	segments, err := ins.Catalog.Segments(ctx, v.VG)
	if err != nil || len(segments[v.LV]) > 0 {
		return segments[v.LV], err
	}
	first, err := ins.Catalog.FirstExtents(ctx, v.VG)
	if err != nil || first[v.LV].Device == "" {
		return nil, err
	}
	return []lvm.Extent{first[v.LV]}, nil
}

// checkComplete stands in for the probe of a thin or RAID volume, whose listing does not show its LUNs.
func (ins *Inspector) checkComplete(ctx context.Context, vg string) error {
	groups, err := ins.Catalog.Groups(ctx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(groups, func(g lvm.VG) bool { return g.Name == vg && g.MissingPVs == 0 }) {
		return fmt.Errorf("a LUN of volume group %s is missing", vg)
	}
	return nil
}
