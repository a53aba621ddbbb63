package restore

import (
	"context"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/command/shared/scratchlv"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// baseOf returns disk.Base for an overlay that every host can run.
func baseOf(c backupdir.Chain) string { return c.BaseWithin(chain.PortableDepth - 1) }

// overlaySpec describes an overlay on a chain. With a disk.Base, the job names the backing image once it has filled the overlay.
func overlaySpec(c backupdir.Chain, base string) qemuimg.ImageSpec {
	image := c.Spec()
	if base == "" {
		image.Backing = c.Images[0].File.Path
		image.BackingFormat = storage.Qcow2
	}
	return image
}

// scratchImage describes a disk of a test, with room for the images that the job copies into it.
func (k tester) scratchImage(ctx context.Context, p testPlan, c backupdir.Chain, base string) (scratchlv.Image, error) {
	if p.Origin != nil {
		content, err := restorer(k).mostData(ctx, c)
		return scratchlv.Image{ImageSpec: c.Spec(), Content: content}, err
	}
	image := scratchlv.Image{ImageSpec: overlaySpec(c, base)}
	above, _, err := c.Split(base)
	if err != nil || len(above) == 0 {
		return image, err
	}
	image.Content, err = k.Sizer().ImageSize(ctx, c.VirtualSize, backupdir.DataSize(above), nil)
	return image, err
}
