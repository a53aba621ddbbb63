package deps

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
)

// CreatePadded creates a volume whose first copied bytes will be overwritten, and zeroes those that follow them: the
// rest of a raw disk's last extent, or of the last cluster of a qcow2 file.
func (d Deps) CreatePadded(ctx context.Context, w activation.Work, name string, size, copied int64, tags ...string) (model.Volume, error) {
	const largestCluster = 2 * Mebibyte
	v, err := d.Engine.Create(ctx, w, name, size, tags...)
	if err != nil || copied >= v.Size {
		return v, err
	}
	head := v
	head.Size = min(v.Size, RoundUp(RoundUp(copied+largestCluster, Mebibyte), v.VGExtentSize))
	return v, d.zeroRange(ctx, head, copied/Mebibyte*Mebibyte)
}
