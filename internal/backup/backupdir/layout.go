package backupdir

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/disk/storage"
)

// Layout tells which image of a chain has the data of a block. Its tables are not verified.
type Layout []storage.Clusters

// WithLayout calls use while the images of a chain are open.
func (r Repo) WithLayout(ctx context.Context, c Chain, use func(Layout) error) error {
	var layout Layout
	for _, l := range c.Images {
		image, err := r.FS.Open(ctx, l.File)
		if err != nil {
			return err
		}
		defer image.Close()
		clusters, err := storage.ReadClusters(r.tableReader(ctx, l, image))
		if err != nil {
			return fmt.Errorf("cannot read the tables of %s: %w", l.File.Path, err)
		}
		layout = append(layout, clusters)
	}
	return use(layout)
}

// Data maps the offset of each block of 64 KiB with data in a range of the disk to the index of its image.
func (l Layout) Data(r storage.Range) (map[int64]int, error) {
	images := map[int64]int{}
	for i, clusters := range slices.Backward(l) {
		err := clusters.Each(r, func(offset int64, data bool) {
			switch {
			case offset%blockSize != 0: // an image with smaller clusters also stores whole blocks
			case data:
				images[offset] = i
			default:
				delete(images, offset)
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return images, nil
}
