package inventory

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/san/lvm"
)

// ExtentSize returns the extent size of a VG and the space that is available for new volumes, in bytes.
func (ct *Catalog) ExtentSize(ctx context.Context, vg string) (extent, free int64, err error) {
	g, err := ct.Space(ctx, vg)
	return g.Extent, g.Available(), err
}

// Space returns the capacity of a VG in which volumes may be created.
func (ct *Catalog) Space(ctx context.Context, vg string) (capacity.Group, error) {
	vgs, err := ct.groupOf(ctx, vg)
	if err != nil {
		return capacity.Group{}, cannotRead(vg, err)
	}
	for _, g := range vgs {
		if g.Name != vg {
			continue
		}
		ours, err := ct.Scope.Manages(vg, g.LockType)
		if err == nil && !ours {
			err = api.Errorf(api.KindOutOfScope, "volume group %s is not managed by virtlvm (lock type %s); see [scope] in virtlvm.toml", vg, g.LockType)
		}
		if err == nil {
			err = ct.Scope.CheckMutable(vg)
		}
		return ct.KnownSpace(g), err
	}
	return capacity.Group{}, api.Errorf(api.KindNotFound, "volume group %s was not found on this host", vg)
}

// KnownSpace returns the capacity of a VG according to its latest listing, without any I/O.
func (ct *Catalog) KnownSpace(vg lvm.VG) capacity.Group {
	g := capacity.Group{Policy: ct.Settings().Thin, Name: vg.Name, Extent: vg.ExtentSize, Size: vg.Size, Free: vg.Free, Metadata: metadataOf(vg)}
	for _, v := range ct.LastListing(vg.Name).sorted {
		g.Size, g.Free = v.VGSize, v.VGFree
		g.Add(ct.Identified(v))
	}
	return g
}

// Imply records the tags that the volumes of a VG would have if virtlvm had created them.
func (ct *Catalog) Imply(vg string, tags map[model.VolumeID][]string) { ct.implied.Store(vg, tags) }

// Identified adds the implied tags to a volume, for reports.
func (ct *Catalog) Identified(v model.Volume) model.Volume {
	value, _ := ct.implied.Load(v.VG)
	implied, _ := value.(map[model.VolumeID][]string)
	v.Tags = append(slices.Clip(v.Tags), implied[v.ID]...)
	return v
}

func metadataOf(vg lvm.VG) capacity.Metadata {
	return capacity.MetadataOf(vg.MetadataArea, vg.MetadataFree)
}

// CheckMetadata refuses a new volume that would take from the reserved metadata space of a VG. It reads the VGs only if the
// last survey found that space low.
func (ct *Catalog) CheckMetadata(ctx context.Context, vg string) error {
	if !slices.ContainsFunc(ct.Scope.VGs(), func(g lvm.VG) bool { return g.Name == vg && metadataOf(g).Low() }) {
		return nil
	}
	all, err := ct.Groups(ctx)
	for _, g := range all {
		if g.Name == vg && metadataOf(g).Reserved() {
			return api.NewError(api.KindBadRequest, metadataOf(g).Problem(vg).Condition()+"; "+alarm.MetadataRemedy)
		}
	}
	return err
}
