package offsite

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"sync"

	"golang.org/x/sync/errgroup"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/rclone"
	"virtlvm/internal/base/lazy"
)

const (
	// chunkSize is the unit of reads. It spares the remote a request for each scattered cluster.
	chunkSize = 1 << 20
	// cachedChunks is enough for QEMU's parallel requests and for the next chunk of each image in a long chain.
	cachedChunks = 256
	parallel     = 16
)

// Reader reads the files of a chain.
type Reader struct {
	Remote
	Chain Chain
	// salvage reads zeros in place of the blocks that crypt cannot decrypt.
	salvage bool

	mu     sync.Mutex
	chunks map[extent]func() ([]byte, error)
	order  []extent
}

// extent is a range of a remote file.
type extent struct {
	file         rclone.File
	offset, size int64
}

// Reader returns a new Reader.
func (r Remote) Reader(c Chain) *Reader { return &Reader{Remote: r, Chain: c} }

// damaged is the error for a file that the remote lacks, or has with other content.
func (r *Reader) damaged(name, why string) error {
	return backupdir.Damaged(name, path.Join(r.Chain.Dir, name)+" in "+r.Path, why)
}

// read fails with backupdir.ErrDamaged, or else with api.KindUnknown.
func (r *Reader) read(ctx context.Context, e extent) ([]byte, error) {
	data, err := r.Read(ctx, e.file, e.offset, e.size)
	switch {
	case err == nil:
		return data, nil
	case !errors.Is(err, rclone.ErrCorrupt):
		return nil, api.WrapError(api.KindUnknown, err.Error(), err)
	case r.salvage:
		return r.readAround(ctx, e)
	}
	name, _ := e.file.Name()
	return nil, r.damaged(wholeName(name), rclone.ErrCorrupt.Error())
}

// readAround reads the intact blocks of an extent that begins with a block.
func (r *Reader) readAround(ctx context.Context, e extent) ([]byte, error) {
	data := make([]byte, e.size)
	for at := int64(0); at < e.size; at += rclone.CryptBlock {
		block, err := r.Read(ctx, e.file, e.offset+at, min(rclone.CryptBlock, e.size-at))
		if err != nil && !errors.Is(err, rclone.ErrCorrupt) {
			return nil, err
		}
		copy(data[at:], block)
	}
	return data, nil
}

// manifest reads the oldest intact version of a manifest.
func (r *Reader) manifest(ctx context.Context, id string) (backupdir.Manifest, error) {
	name := backupdir.ManifestName(id)
	damage := r.damaged(name, missing)
	for _, f := range r.Chain.files[name] {
		data, err := r.chunk(ctx, extent{f, 0, min(f.Size, backupdir.MaxManifest)})()
		if errors.Is(err, backupdir.ErrDamaged) {
			damage = err
			continue
		}
		if err != nil {
			return backupdir.Manifest{}, err
		}
		m, err := backupdir.Decode(id, data)
		if err == nil {
			return m, nil
		}
		if m.Version > backupdir.Version && m.Matches(data) {
			return backupdir.Manifest{}, api.Errorf(api.KindUnknown, "cannot use backup %s in %s: %v", id, r.Path, err)
		}
		damage = r.damaged(name, backupdir.WrongChecksum)
	}
	return backupdir.Manifest{}, damage
}

// loader returns a function that decodes each manifest once.
func (r *Reader) loader(ctx context.Context) backupdir.Loader {
	var loaded sync.Map
	return func(id string) (backupdir.Manifest, error) {
		load, _ := loaded.LoadOrStore(id, lazy.Values(func() (backupdir.Manifest, error) { return r.manifest(ctx, id) }))
		return load.(func() (backupdir.Manifest, error))()
	}
}

const missing = "it is missing or incomplete"

// locate returns the parts of a file with a known size.
func (r *Reader) locate(name string, size int64) (all []rclone.File, _ error) {
	if size/partSize > int64(len(r.Chain.files)) {
		return nil, r.damaged(name, missing)
	}
	for _, p := range partsOf(name, size) {
		f, found := r.Chain.find(p)
		if !found {
			return nil, r.damaged(name, missing)
		}
		all = append(all, f)
	}
	return all, nil
}

// Attachment reads and verifies a file of a backup other than an image.
func (r *Reader) Attachment(ctx context.Context, name string, want backupdir.Checksum) ([]byte, error) {
	f, found := r.Chain.find(part{name: name, size: want.Size})
	if !found || want.Size > backupdir.MaxAttachment {
		return nil, r.damaged(name, missing)
	}
	data, err := r.read(ctx, extent{f, 0, want.Size})
	if err == nil && fmt.Sprintf("%x", sha256.Sum256(data)) != want.SHA256 {
		err = r.damaged(name, backupdir.WrongChecksum)
	}
	return data, err
}

// Definition returns that of a backup. It fails where the plan of a restore would: if the guest's state or the header of an
// image is damaged.
func (r *Reader) Definition(ctx context.Context, e backupdir.Entry) ([]byte, error) {
	needed, err := needs(e.Manifest, r.loader(ctx))
	if err != nil {
		return nil, err
	}
	attachments := e.Attachments()
	var group errgroup.Group
	group.SetLimit(parallel)
	for _, f := range needed {
		group.Go(func() (err error) {
			if _, attached := attachments[f.name]; attached {
				_, err = r.Attachment(ctx, f.name, f.Checksum)
			} else if f.sums != nil {
				err = r.verifyHead(ctx, f)
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return r.Attachment(ctx, backupdir.DefinitionName(e.ID), e.Definition)
}

// verifyHead compares the first block of an image with its sum.
func (r *Reader) verifyHead(ctx context.Context, image need) error {
	head, err := r.head(ctx, image.name, image.Size, false)
	if err != nil {
		return err
	}
	parts, err := r.locate(image.sums.name, image.sums.Size)
	if err != nil {
		return err
	}
	sums, err := r.read(ctx, extent{parts[0], 0, min(parts[0].Size, headSize)})
	if err != nil {
		return err
	}
	damage := r.damaged(image.name, backupdir.WrongChecksum)
	return backupdir.VerifyContent(bytes.NewReader(head), bytes.NewReader(sums), int64(len(head)), damage)
}

// file returns the content of a file with a known size.
func (r *Reader) file(ctx context.Context, name string, size int64) (io.ReaderAt, error) {
	parts, err := r.locate(name, size)
	if err != nil {
		return nil, err
	}
	return readerAt(func(data []byte, offset int64) (n int, _ error) {
		var pending []func() ([]byte, error)
		var fetching errgroup.Group
		for at := offset - offset%chunkSize; at < min(size, offset+int64(len(data))); at += chunkSize {
			get := r.chunk(ctx, extent{parts[at/partSize], at % partSize, min(chunkSize, size-at)})
			pending = append(pending, get)
			fetching.Go(func() error {
				_, err := get()
				return err
			})
		}
		if err := fetching.Wait(); err != nil {
			return 0, err
		}
		for _, get := range pending {
			chunk, err := get()
			if err != nil {
				return n, err
			}
			n += copy(data[n:], chunk[(offset+int64(n))%chunkSize:])
		}
		if n < len(data) {
			return n, io.EOF
		}
		return n, nil
	}), nil
}

type readerAt func([]byte, int64) (int, error)

func (read readerAt) ReadAt(data []byte, offset int64) (int, error) { return read(data, offset) }

// chunk returns a function that reads a range once.
func (r *Reader) chunk(ctx context.Context, p extent) func() ([]byte, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.chunks == nil {
		r.chunks = map[extent]func() ([]byte, error){}
	}
	if r.chunks[p] == nil {
		r.chunks[p] = lazy.Values(func() ([]byte, error) { return r.read(ctx, p) })
		if r.order = append(r.order, p); len(r.order) > cachedChunks {
			delete(r.chunks, r.order[0])
			r.order = r.order[1:]
		}
	}
	return r.chunks[p]
}

// complete downloads the sums of a source in an outline, and makes it read its images from the remote.
func (r *Reader) complete(ctx context.Context, s *backupdir.Source) error {
	r.salvage = s.Unverified
	s.Images = func(name string, size int64) (io.ReaderAt, error) { return r.file(ctx, name, size) }
	for _, l := range s.Chain.Images {
		name, size := backupdir.SumsName(l.ID, l.Disk), backupdir.SumsSize(l.Disk)
		from, err := r.file(ctx, name, size)
		if err == nil {
			err = store(filepath.Join(s.Path, name), io.NewSectionReader(from, 0, size), size)
		}
		if err != nil && !s.Unverified {
			return err
		}
	}
	return nil
}
