package inventory

import (
	"context"

	"virtlvm/internal/base/lazy"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/san/lvm"
)

// layout locates the volumes of a VG on its physical volumes.
func (ct *Catalog) layout(ctx context.Context, vg string) (lvm.Placement, error) {
	inv, err := ct.List(ctx, vg)
	if inv == nil {
		return lvm.Placement{}, err
	}
	if known := inv.placement.Load(); known != nil {
		return *known, nil
	}
	placement, err := ct.LVM.Placement(ctx, inv.sorted, inv.dataStarts)
	if err != nil {
		return lvm.Placement{}, err
	}
	inv.placement.Store(&placement)
	return placement, nil
}

// FirstExtents locates the start of each volume of a VG. The caller must not change the result.
func (ct *Catalog) FirstExtents(ctx context.Context, vg string) (map[string]lvm.Extent, error) {
	p, err := ct.layout(ctx, vg)
	return p.First, err
}

// Segments locates the areas of each linear volume of a VG. The caller must not change the result.
func (ct *Catalog) Segments(ctx context.Context, vg string) (map[string][]lvm.Extent, error) {
	p, err := ct.layout(ctx, vg)
	return p.Segments, err
}

// Readers returns a function that opens the volumes of a VG by LV name, without a lock. A linear volume is read from
// its physical volumes, so it need not be active, and its deactivation is not delayed. root is the prefix of all paths.
func (ct *Catalog) Readers(ctx context.Context, root, vg string) func(lv string) storage.Reader {
	segments := lazy.Value(func() (all map[string][]lvm.Extent) {
		var err error
		all, err = ct.Segments(ctx, vg)
		tolerate.Log(ctx, "locate the volumes of a volume group", err) // on an error, only active volumes can be read
		return all
	})
	return func(lv string) storage.Reader {
		return func(r storage.Range) ([]byte, error) {
			//nolint:errcheck // the device is tried next
			if data, _ := storage.ReadSegments(ctx, root, segments()[lv], r); int64(len(data)) == r.Length {
				return data, nil
			}
			return storage.Read(ctx, root+"/dev/"+vg+"/"+lv, r)
		}
	}
}
