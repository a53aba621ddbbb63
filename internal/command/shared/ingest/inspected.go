package ingest

import (
	"context"

	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/imagefile"
)

// Inspected plans a thin copy of an image without a backing file, whose files the caller has authorized. A disk that is
// smaller than capacity is enlarged.
func (k Planner) Inspected(ctx context.Context, image imagefile.Description, volume string, capacity int64) (Plan, error) {
	p := thinPlan(volume, 0)
	p.Source, p.Format, p.Images = image.File.Name(), image.Format, []imagefile.Image{image.Image}
	if image.Header.Keys.Length > 0 {
		return p, deps.Unsupported("%s is encrypted; decrypt it with 'qemu-img convert' first", p.Source)
	}
	for _, f := range image.Files() {
		if err := k.Files.Idle(ctx, f); err != nil {
			return p, err
		}
	}
	if err := p.chooseMethod(image); err != nil {
		return p, err
	}
	size, err := image.VirtualSize(ctx, k.Files)
	if err != nil {
		return p, err
	}
	if !p.Bytewise {
		p.Size = max(size, capacity)
	}
	err = k.planSpace(ctx, &p, size, image)
	return p, err
}
