package offsite

import (
	"bytes"
	"context"
	"errors"
	"path"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	"virtlvm/internal/backup/backupdir"
)

// OutlineRemains is Outline for a damaged chain. It goes by the listing instead of the manifests, and leaves the judgement to
// backupdir.Repo.Salvage.
func (r *Reader) OutlineRemains(ctx context.Context, dir, id string) error {
	r.salvage = true
	sizes := map[string]int64{}
	for name, versions := range r.Chain.files {
		if whole := wholeName(name); backupdir.IDOf(whole) != "" {
			sizes[whole] += versions[0].Size
		}
	}

	var group errgroup.Group
	group.SetLimit(parallel)
	for name, size := range sizes {
		group.Go(func() error {
			if err := r.outlineFile(ctx, dir, name, size, backupdir.IDOf(name) == id); !errors.Is(err, backupdir.ErrDamaged) {
				return err
			}
			return nil
		})
	}
	return group.Wait()
}

func (r *Reader) outlineFile(ctx context.Context, dir, name string, size int64, withKeys bool) error {
	extension := path.Ext(name)
	if extension == ".qcow2" {
		head, err := r.head(ctx, name, size, withKeys)
		if err != nil {
			return err
		}
		return store(filepath.Join(dir, name), bytes.NewReader(head), size)
	}
	if extension == ".sums" || size > backupdir.MaxAttachment {
		return nil
	}
	return r.download(ctx, dir, name, size)
}
