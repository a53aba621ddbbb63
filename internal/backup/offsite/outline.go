package offsite

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"

	"golang.org/x/sync/errgroup"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/rclone"
	"virtlvm/internal/disk/storage"
)

// headSize covers the header of every image in a backup.
const headSize = 64 << 10

// Outline fills a private local directory with all that describes a backup, or only the disk target: the manifests and the
// headers of its chains, its definition and its state. The rest of the images and their sums are holes. The directory can
// then be used like any other to plan a restore, and Origin.Read provides the data.
func (r *Reader) Outline(ctx context.Context, dir, id, target string) error {
	load := r.loader(ctx)
	top, err := load(id)
	if err != nil {
		return err
	}
	manifests := map[string]backupdir.Manifest{id: top}
	var group errgroup.Group
	group.SetLimit(parallel)
	var broken error
	for _, d := range top.Disks {
		if broken != nil || target != "" && d.Target != target {
			continue
		}
		broken = backupdir.Walk(top, d, load, func(m backupdir.Manifest, d backupdir.Disk) {
			manifests[m.ID] = m
			group.Go(func() error { return r.outlineImage(ctx, dir, m.ID, d, m.ID == id) })
		})
	}
	for _, m := range manifests {
		group.Go(func() error { return storeManifest(dir, m) })
	}
	if target == "" {
		group.Go(func() error { return r.storeAttachments(ctx, dir, top) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return broken
}

func storeManifest(dir string, m backupdir.Manifest) error {
	data, err := m.Encode()
	if err != nil {
		return err
	}
	return store(filepath.Join(dir, backupdir.ManifestName(m.ID)), bytes.NewReader(data), int64(len(data)))
}

func (r *Reader) storeAttachments(ctx context.Context, dir string, m backupdir.Manifest) error {
	for name, want := range m.Attachments() {
		data, err := r.Attachment(ctx, name, want)
		if err != nil {
			return err
		}
		if err := store(filepath.Join(dir, name), bytes.NewReader(data), want.Size); err != nil {
			return err
		}
	}
	return nil
}

func (r *Reader) outlineImage(ctx context.Context, dir, id string, d backupdir.Disk, withKeys bool) error {
	name := backupdir.ImageName(id, d.Target)
	head, err := r.head(ctx, name, d.Size, withKeys)
	if err != nil {
		return err
	}
	if err := store(filepath.Join(dir, name), bytes.NewReader(head), d.Size); err != nil {
		return err
	}
	return store(filepath.Join(dir, backupdir.SumsName(id, d)), bytes.NewReader(nil), backupdir.SumsSize(d))
}

// head returns the start of an image, if required up to the end of its LUKS header.
func (r *Reader) head(ctx context.Context, name string, size int64, withKeys bool) ([]byte, error) {
	parts, err := r.locate(name, size)
	if err != nil {
		return nil, err
	}
	first := parts[0]
	head, err := r.read(ctx, extent{first, 0, min(first.Size, headSize)})
	if err != nil {
		return nil, err
	}
	h, err := storage.ParseHeader(head, storage.Qcow2)
	if err != nil {
		return nil, r.damaged(name, err.Error())
	}
	if withKeys && h.Keys.Length > 0 && max(h.Keys.Offset, h.Keys.Length) <= backupdir.MaxKeys {
		return r.read(ctx, extent{first, 0, min(first.Size, h.Keys.Offset+h.Keys.Length)})
	}
	return head, nil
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

// Origin is the chain from which an outline was made.
type Origin struct {
	Remote rclone.Remote `json:"remote"`
	Chain  string        `json:"chain"` // Chain.Dir
}

// Read calls use with a source in an outline that has the content of its images.
func (o Origin) Read(ctx context.Context, s backupdir.Source, use func(backupdir.Source) error) error {
	err := o.with(ctx, func(r *Reader) error {
		if err := r.complete(ctx, &s); err != nil {
			return err
		}
		return use(s)
	})
	report, found := errors.AsType[OriginError](o.Mark(ctx, err))
	if !found {
		return err
	}
	report.error = fmt.Errorf("%w; select another backup, or use 'virtlvm backup restore --allow-damaged'", report.error)
	return report
}

// Mark records in the chain the damage that an error describes, and returns an OriginError. It returns any other error as it is.
func (o Origin) Mark(ctx context.Context, err error) error {
	damage, found := errors.AsType[backupdir.DamageError](err)
	if !found {
		return err
	}
	o.Remote.Versions = false // the mark lets the next restore of the cluster fall back
	report := OriginError{Damage: err.Error()}
	if unmarked := o.with(ctx, func(r *Reader) error { return r.mark(ctx, damage.Name) }); unmarked != nil {
		report.Unmarked = true
		err = fmt.Errorf("%w, and was not marked (%w)", err, unmarked)
	}
	report.error = err
	return report
}

// OriginError is damage that a restore has found.
type OriginError struct {
	error
	Damage string `json:"damage"`
	// Unmarked is that of Findings.
	Unmarked bool `json:"unmarked,omitempty"`
}

func (e OriginError) Unwrap() error { return e.error }

// UUID returns that of the chain's guest.
func (o Origin) UUID() string { return strings.TrimPrefix(path.Ext(path.Dir(o.Chain)), ".") }

func (o Origin) with(ctx context.Context, use func(*Reader) error) error {
	return With(ctx, o.Remote, func(r Remote) error {
		found, err := r.list(ctx, o.Chain)
		if len(found) == 0 {
			return cmp.Or(err, refuse("%s no longer has %s; repeat the command", o.Remote.Path, o.Chain))
		}
		return use(r.Reader(found[0].Chains[0]))
	})
}
