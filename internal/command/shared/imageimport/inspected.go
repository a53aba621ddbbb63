package imageimport

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/imagefile"
)

// Inspected plans a thin copy of an image and of the backing images below it, whose files the caller has authorized. A disk that is
// smaller than capacity is enlarged.
func (k Planner) Inspected(
	ctx context.Context, image imagefile.Description, volume string, capacity int64, backing ...imagefile.Description,
) (Plan, error) {
	p := thinPlan(volume, 0)
	p.Source = image.File.Name()
	p.Format = image.Format
	for _, layer := range append([]imagefile.Description{image}, backing...) {
		if layer.Header.Keys.Length > 0 {
			return p, refuse.Unsupported("%s is encrypted; decrypt it with %s first", layer.File.Name(), api.Advise("qemu-img convert"))
		}
		for _, f := range layer.Files() {
			if err := k.Files.Idle(ctx, f); err != nil {
				return p, err
			}
		}
		p.Images = append(p.Images, layer.Image)
	}
	if len(backing) > 0 { // the merged disk has only the present content
		image.Header.Snapshots = 0
		image.Header.Bitmaps = 0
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
