package offsite

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"sync"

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
	*rclone.Session
	Chain Chain

	mu     sync.Mutex
	chunks map[part]func() ([]byte, error)
	order  []part
}

// Latest returns the reader and the ID of the last of some entries. Of two copies of that backup, it prefers one whose manifest
// is intact.
func Latest(ctx context.Context, s *rclone.Session, entries []Entry) (r *Reader, id string) {
	id = entries[len(entries)-1].ID
	for i := len(entries) - 1; i >= 0 && entries[i].ID == id; i-- {
		r = &Reader{Session: s, Chain: entries[i].Chain}
		if _, err := r.Manifest(ctx, id); !errors.Is(err, backupdir.ErrDamaged) {
			break
		}
	}
	return r, id
}

// damaged is the error for a file that the remote lacks, or has with other content.
func (r *Reader) damaged(name, why string) error {
	return api.WrapError(api.KindBadRequest, fmt.Sprintf("%s in %s is damaged: %s", path.Join(r.Chain.Dir, name), r.Path, why),
		backupdir.ErrDamaged)
}

// Manifest reads the oldest intact version of a manifest.
func (r *Reader) Manifest(ctx context.Context, id string) (m backupdir.Manifest, _ error) {
	name, why := backupdir.ManifestName(id), "it is missing"
	for _, f := range r.Chain.files[name] {
		data, err := r.Read(ctx, f.Path, 0, min(f.Size, backupdir.MaxManifest))
		if err != nil {
			return m, err
		}
		if m, err = backupdir.Decode(id, data); err == nil {
			return m, nil
		} else if m.Version > backupdir.Version {
			return backupdir.Manifest{}, refuse("cannot use backup %s in %s: %v", id, r.Path, err)
		}
		why = "its checksum does not match"
	}
	return backupdir.Manifest{}, r.damaged(name, why)
}

// Attachment reads and verifies a file of a backup other than an image.
func (r *Reader) Attachment(ctx context.Context, name string, want backupdir.Checksum) ([]byte, error) {
	at := r.Chain.find(part{name: name, size: want.Size})
	if at == "" || want.Size > backupdir.MaxAttachment {
		return nil, r.damaged(name, "it is missing or incomplete")
	}
	data, err := r.Read(ctx, at, 0, want.Size)
	if err == nil && fmt.Sprintf("%x", sha256.Sum256(data)) != want.SHA256 {
		err = r.damaged(name, "its checksum does not match")
	}
	return data, err
}

// file returns the content of a file with a known size.
func (r *Reader) file(ctx context.Context, name string, size int64) (io.ReaderAt, error) {
	parts := partsOf(name, size)
	for i, p := range parts {
		if parts[i].name = r.Chain.find(p); parts[i].name == "" {
			return nil, r.damaged(p.name, "it is missing or incomplete")
		}
	}
	return readerAt(func(data []byte, offset int64) (n int, _ error) {
		var pending []func() ([]byte, error)
		var fetching sync.WaitGroup
		for at := offset - offset%chunkSize; at < min(size, offset+int64(len(data))); at += chunkSize {
			p := parts[at/partSize]
			get := r.chunk(ctx, part{p.name, at - p.offset, min(chunkSize, size-at)})
			pending = append(pending, get)
			fetching.Go(func() { _, _ = get() })
		}
		fetching.Wait()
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
func (r *Reader) chunk(ctx context.Context, p part) func() ([]byte, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.chunks == nil {
		r.chunks = map[part]func() ([]byte, error){}
	}
	if r.chunks[p] == nil {
		r.chunks[p] = lazy.Values(func() ([]byte, error) { return r.Read(ctx, p.name, p.offset, p.size) })
		if r.order = append(r.order, p); len(r.order) > cachedChunks {
			delete(r.chunks, r.order[0])
			r.order = r.order[1:]
		}
	}
	return r.chunks[p]
}

// complete downloads the sums of a source in an outline, and makes it read its images from the remote.
func (r *Reader) complete(ctx context.Context, s *backupdir.Source) error {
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

// Origin is the chain from which an outline was made.
type Origin struct {
	Remote rclone.Remote `json:"remote"`
	Chain  string        `json:"chain"` // Chain.Dir
}

// Read calls use with a source in an outline that has the content of its images.
func (o Origin) Read(ctx context.Context, s backupdir.Source, use func(backupdir.Source) error) error {
	found, err := read(ctx, o.Remote, o.Chain)
	if len(found) == 0 {
		return cmp.Or(err, refuse("%s no longer has %s; repeat the command", o.Remote.Path, o.Chain))
	}
	session, err := o.Remote.Open(ctx)
	if err != nil {
		return err
	}
	defer session.Close()
	if err := (&Reader{Session: session, Chain: found[0].Chains[0]}).complete(ctx, &s); err != nil {
		return err
	}
	return use(s)
}
