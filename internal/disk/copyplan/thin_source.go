package copyplan

import (
	"context"

	"virtlvm/internal/disk/storage"
)

// ThinSource is a volume that is rewritten as a thin copy.
type ThinSource struct {
	storage.Volume
	UUID, Target string
	Flatten      bool
}

func (s ThinSource) copy() Copy {
	return Decided(Source{Volume: s.Volume, UUID: s.UUID, Target: s.Target}, Wanted{Thin: true, Flatten: s.Flatten}, true)
}

// CopySize is Copy.End.
func (z Sizer) CopySize(ctx context.Context, s ThinSource) (int64, error) {
	return s.copy().End(ctx, z)
}

// ThinCopySize is Copy.Size.
func (z Sizer) ThinCopySize(ctx context.Context, vg string, s ThinSource) (int64, error) {
	return s.copy().Size(ctx, z, vg)
}
