package inventory

import (
	"context"

	"virtlvm/internal/capacity"
)

// Space returns the capacity of a VG in which volumes may be created.
func (ct *Catalog) Space(ctx context.Context, vg string) (capacity.Group, error) {
	extent, free, err := ct.ExtentSize(ctx, vg)
	return capacity.Group{Policy: ct.Settings().Thin, Name: vg, Extent: extent, Free: free}, err
}
