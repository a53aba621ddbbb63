package storage

import (
	"context"

	"virtlvm/internal/san/lvm"
)

// ReadSegments reads a range of a linear volume from its physical volumes, or less at its end. root is the prefix of
// their paths.
func ReadSegments(ctx context.Context, root string, segments []lvm.Extent, r Range) (data []byte, err error) {
	for _, s := range segments {
		if length := min(r.Length, s.Length-r.Offset); length > 0 {
			part, err := Read(ctx, root+s.Device, Range{s.Offset + r.Offset, length})
			if err != nil {
				return nil, err
			}
			data, r.Length = append(data, part...), r.Length-length
		}
		r.Offset = max(0, r.Offset-s.Length)
	}
	return data, nil
}
