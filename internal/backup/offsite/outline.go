package offsite

import (
	"bytes"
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

	var group errgroup.Group
	group.SetLimit(parallel)
	manifests := map[string]backupdir.Manifest{id: top}
	addImage := func(manifest backupdir.Manifest, disk backupdir.Disk) {
		manifests[manifest.ID] = manifest
		withKeys := manifest.ID == id
		group.Go(func() error { return r.outlineImage(ctx, dir, manifest.ID, disk, withKeys) })
	}

	// A broken chain ends the walk, but what was found until then is still stored.
	var walkErr error
	for _, disk := range top.Disks {
		if target != "" && disk.Target != target {
			continue
		}
		walkErr = backupdir.Walk(top, disk, load, addImage)
		if walkErr != nil {
			break
		}
	}

	for _, manifest := range manifests {
		group.Go(func() error { return storeManifest(dir, manifest) })
	}
	if target == "" {
		group.Go(func() error { return r.storeAttachments(ctx, dir, top) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return walkErr
}

func storeManifest(dir string, manifest backupdir.Manifest) error {
	data, err := manifest.Encode()
	if err != nil {
		return err
	}
	return store(filepath.Join(dir, backupdir.ManifestName(manifest.ID)), bytes.NewReader(data), int64(len(data)))
}

func (r *Reader) storeAttachments(ctx context.Context, dir string, manifest backupdir.Manifest) error {
	for name, want := range manifest.Attachments() {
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

// outlineImage stores an image and its sums as files of the right size, which have no content but the head of the image.
func (r *Reader) outlineImage(ctx context.Context, dir, id string, disk backupdir.Disk, withKeys bool) error {
	name := backupdir.ImageName(id, disk.Target)
	head, err := r.head(ctx, name, disk.Size, withKeys)
	if err != nil {
		return err
	}

	if err := store(filepath.Join(dir, name), bytes.NewReader(head), disk.Size); err != nil {
		return err
	}
	return store(filepath.Join(dir, backupdir.SumsName(id, disk)), bytes.NewReader(nil), backupdir.SumsSize(disk))
}

// head returns the start of an image, if required up to the end of its LUKS header.
func (r *Reader) head(ctx context.Context, name string, size int64, withKeys bool) ([]byte, error) {
	parts, err := r.locate(name, size)
	if err != nil {
		return nil, err
	}
	head, err := r.read(ctx, startOf(parts[0], headSize))
	if err != nil {
		return nil, err
	}
	header, err := storage.ParseHeader(head, storage.Qcow2)
	if err != nil {
		return nil, r.damaged(name, err.Error())
	}

	keys := header.Keys
	hasPlausibleKeys := keys.Length > 0 && max(keys.Offset, keys.Length) <= backupdir.MaxKeys
	if withKeys && hasPlausibleKeys {
		return r.read(ctx, startOf(parts[0], keys.Offset+keys.Length))
	}
	return head, nil
}

// store writes a local file, and extends it to a size.
func store(path string, content io.Reader, size int64) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, content)
	return errors.Join(err, file.Truncate(size), file.Sync(), file.Close())
}

// Origin is the chain from which an outline was made.
type Origin struct {
	Remote rclone.Remote `json:"remote"`
	Chain  string        `json:"chain"` // the directory of the chain in the remote
}

// Read calls use with a source in an outline that has the content of its images. It marks any damage that this reveals, and
// then returns an OriginError.
func (o Origin) Read(ctx context.Context, source backupdir.Source, use func(backupdir.Source) error) error {
	err := o.with(ctx, func(reader *Reader) error {
		if err := reader.complete(ctx, &source); err != nil {
			return err
		}
		return use(source)
	})

	report, isDamage := errors.AsType[OriginError](o.Mark(ctx, err))
	if !isDamage {
		return err
	}
	report.error = fmt.Errorf("%w; select another backup, or use 'virtlvm backup restore --allow-damaged'", report.error)
	return report
}

// Mark records in the chain the damage that an error describes, and returns an OriginError. It returns any other error as it is.
func (o Origin) Mark(ctx context.Context, err error) error {
	damage, isDamage := errors.AsType[backupdir.DamageError](err)
	if !isDamage {
		return err
	}

	o.Remote.Versions = false // the mark lets the next restore of the cluster fall back
	markErr := o.with(ctx, func(reader *Reader) error { return reader.mark(ctx, damage.Name) })

	report := OriginError{error: err, Damage: err.Error()}
	if markErr != nil {
		report.error = fmt.Errorf("%w, and was not marked (%w)", err, markErr)
		report.Unmarked = true
	}
	return report
}

// OriginError is damage that a restore has found.
type OriginError struct {
	error
	Damage string `json:"damage"`
	// Unmarked means that the remote does not record the damage, so an upload would not notice it.
	Unmarked bool `json:"unmarked,omitempty"`
}

func (e OriginError) Unwrap() error { return e.error }

// UUID returns the UUID of the chain's guest, with which the name of the guest's directory ends.
func (o Origin) UUID() string { return strings.TrimPrefix(path.Ext(path.Dir(o.Chain)), ".") }

// with opens the remote, lists the chain, and calls use with a Reader of it.
func (o Origin) with(ctx context.Context, use func(*Reader) error) error {
	return With(ctx, o.Remote, func(remote Remote) error {
		guests, err := remote.list(ctx, o.Chain)
		if err != nil {
			return err
		}
		if len(guests) == 0 {
			return refuse("%s no longer has %s; repeat the command", o.Remote.Path, o.Chain)
		}
		return use(remote.Reader(guests[0].Chains[0]))
	})
}
