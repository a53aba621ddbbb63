package offsite

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/disk/storage"
)

// headSize covers the header of every image in a backup.
const headSize = 64 << 10

// Outline fills a private local directory with all that describes some backups: the manifests and the headers of their
// chains, their definitions and their state. The rest of the images and their sums are holes. The directory can then be used
// like any other to plan a restore, and Origin.Read provides the data.
func (r *Reader) Outline(ctx context.Context, dir string, ids ...string) error {
	last := slices.Max(ids)
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for _, id := range r.Chain.IDs {
		if id <= last {
			group.Go(func() error { return r.outline(ctx, dir, id, slices.Contains(ids, id)) })
		}
	}
	return group.Wait()
}

func (r *Reader) outline(ctx context.Context, dir, id string, whole bool) error {
	m, err := r.Manifest(ctx, id)
	if err != nil {
		return err
	}
	for name, want := range m.Attachments() {
		if !whole {
			break
		}
		data, err := r.Attachment(ctx, name, want)
		if err == nil {
			err = store(filepath.Join(dir, name), bytes.NewReader(data), want.Size)
		}
		if err != nil {
			return err
		}
	}
	for _, d := range m.Disks {
		head, err := r.head(ctx, backupdir.ImageName(id, d.Target), d.Size, whole)
		if errors.Is(err, backupdir.ErrDamaged) {
			continue // it matters only to a backup that depends on it, whose check reports it
		} else if err == nil {
			err = store(filepath.Join(dir, backupdir.ImageName(id, d.Target)), bytes.NewReader(head), d.Size)
		}
		if err == nil {
			err = store(filepath.Join(dir, backupdir.SumsName(id, d)), bytes.NewReader(nil), backupdir.SumsSize(d))
		}
		if err != nil {
			return err
		}
	}
	data, err := m.Encode()
	if err != nil {
		return err
	}
	return store(filepath.Join(dir, backupdir.ManifestName(id)), bytes.NewReader(data), int64(len(data)))
}

// head returns the start of an image, if required up to the end of its LUKS header.
func (r *Reader) head(ctx context.Context, name string, size int64, withKeys bool) ([]byte, error) {
	if _, err := r.file(ctx, name, size); err != nil {
		return nil, err
	}
	first := partsOf(name, size)[0]
	head, err := r.Read(ctx, r.Chain.find(first), 0, min(first.size, headSize))
	h, _ := storage.ParseHeader(head, storage.Qcow2) // the check of the outline reports a bad header
	if err == nil && withKeys && h.Keys.Length > 0 && max(h.Keys.Offset, h.Keys.Length) <= backupdir.MaxKeys {
		return r.Read(ctx, r.Chain.find(first), 0, min(first.size, h.Keys.Offset+h.Keys.Length))
	}
	return head, err
}

// store writes a local file, and extends it to a size.
func store(path string, content io.Reader, size int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	return errors.Join(err, f.Truncate(size), f.Sync(), f.Close())
}
