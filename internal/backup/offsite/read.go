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
	// parallel is the number of manifests, headers or attachments that are read at the same time.
	parallel = 16
)

// missing is the reason why a file counts as damaged if the listing lacks it or has another size.
const missing = "it is missing or incomplete"

// Reader reads the files of a chain.
type Reader struct {
	Remote
	Chain Chain
	// salvage reads zeros in place of the blocks that crypt cannot decrypt.
	salvage bool

	mu     sync.Mutex // guards the cache
	chunks map[extent]func() ([]byte, error)
	order  []extent // the keys of chunks, oldest first
}

// extent is a range of a remote file.
type extent struct {
	file         rclone.File
	offset, size int64
}

// startOf returns the first bytes of a file, up to a limit.
func startOf(file rclone.File, limit int64) extent {
	return extent{file: file, size: min(file.Size, limit)}
}

// Reader returns a new Reader.
func (r Remote) Reader(chain Chain) *Reader { return &Reader{Remote: r, Chain: chain} }

// damaged is the error for a file that the remote lacks, or has with other content.
func (r *Reader) damaged(name, why string) error {
	return backupdir.Damaged(name, path.Join(r.Chain.Dir, name)+" in "+r.Path, why)
}

// read downloads an extent. It fails with backupdir.ErrDamaged, or else with api.KindUnknown.
func (r *Reader) read(ctx context.Context, wanted extent) ([]byte, error) {
	data, err := r.Read(ctx, wanted.file, wanted.offset, wanted.size)
	if err == nil {
		return data, nil
	}
	if !errors.Is(err, rclone.ErrCorrupt) {
		return nil, api.WrapError(api.KindUnknown, err.Error(), err)
	}

	if r.salvage {
		return r.readAround(ctx, wanted)
	}
	name, _ := wanted.file.Name()
	return nil, r.damaged(wholeName(name), rclone.ErrCorrupt.Error())
}

// readAround reads the intact blocks of an extent that begins with a block. The others stay zero.
func (r *Reader) readAround(ctx context.Context, wanted extent) ([]byte, error) {
	data := make([]byte, wanted.size)
	for at := int64(0); at < wanted.size; at += rclone.CryptBlock {
		block, err := r.Read(ctx, wanted.file, wanted.offset+at, min(rclone.CryptBlock, wanted.size-at))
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
	for _, version := range r.Chain.files[name] {
		fetch := r.chunk(ctx, startOf(version, backupdir.MaxManifest))
		data, err := fetch()
		if errors.Is(err, backupdir.ErrDamaged) {
			damage = err
			continue
		}
		if err != nil {
			return backupdir.Manifest{}, err
		}

		manifest, err := backupdir.Decode(id, data)
		if err == nil {
			return manifest, nil
		}
		fromNewerRelease := manifest.Version > backupdir.Version && manifest.Matches(data)
		if fromNewerRelease {
			return backupdir.Manifest{}, api.Errorf(api.KindUnknown, "cannot use backup %s in %s: %v", id, r.Path, err)
		}
		damage = r.damaged(name, backupdir.WrongChecksum)
	}
	return backupdir.Manifest{}, damage
}

// loader returns a function that decodes each manifest once. It is safe for concurrent use.
func (r *Reader) loader(ctx context.Context) backupdir.Loader {
	var loaded sync.Map
	return func(id string) (backupdir.Manifest, error) {
		once := lazy.Values(func() (backupdir.Manifest, error) { return r.manifest(ctx, id) })
		first, _ := loaded.LoadOrStore(id, once)
		load := first.(func() (backupdir.Manifest, error))
		return load()
	}
}

// locate returns the parts of a file with a known size.
func (r *Reader) locate(name string, size int64) ([]rclone.File, error) {
	// The size is untrusted, so do not list more parts than the chain can have.
	if size/partSize > int64(len(r.Chain.files)) {
		return nil, r.damaged(name, missing)
	}

	var files []rclone.File
	for _, wanted := range partsOf(name, size) {
		file, found := r.Chain.find(wanted)
		if !found {
			return nil, r.damaged(name, missing)
		}
		files = append(files, file)
	}
	return files, nil
}

// Attachment reads and verifies a file of a backup other than an image. It returns content with a wrong checksum together
// with the error.
func (r *Reader) Attachment(ctx context.Context, name string, want backupdir.Checksum) ([]byte, error) {
	file, found := r.Chain.find(part{name: name, size: want.Size})
	if !found || want.Size > backupdir.MaxAttachment {
		return nil, r.damaged(name, missing)
	}

	data, err := r.read(ctx, extent{file: file, size: want.Size})
	if err != nil {
		return nil, err
	}
	if fmt.Sprintf("%x", sha256.Sum256(data)) != want.SHA256 {
		return data, r.damaged(name, backupdir.WrongChecksum)
	}
	return data, nil
}

// Definition returns the guest's definition in a backup. It fails where the plan of a restore would: if the guest's state or
// the header of an image is damaged.
func (r *Reader) Definition(ctx context.Context, entry backupdir.Entry) ([]byte, error) {
	needed, err := needs(entry.Manifest, r.loader(ctx))
	if err != nil {
		return nil, err
	}
	attachments := entry.Attachments()

	var group errgroup.Group
	group.SetLimit(parallel)
	for _, file := range needed {
		_, isAttachment := attachments[file.name]
		switch {
		case isAttachment:
			group.Go(func() error {
				_, err := r.Attachment(ctx, file.name, file.Checksum)
				return err
			})
		case file.sums != nil:
			group.Go(func() error { return r.verifyHead(ctx, file) })
		}
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}

	return r.Attachment(ctx, backupdir.DefinitionName(entry.ID), entry.Definition)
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
	sums, err := r.read(ctx, startOf(parts[0], headSize))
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
	return readerAt(func(data []byte, offset int64) (int, error) { return r.readParts(ctx, parts, size, data, offset) }), nil
}

// readerAt makes a function an io.ReaderAt.
type readerAt func([]byte, int64) (int, error)

func (read readerAt) ReadAt(data []byte, offset int64) (int, error) { return read(data, offset) }

// readParts implements io.ReaderAt for the file of a size that consists of parts. It fetches the chunks in parallel.
func (r *Reader) readParts(ctx context.Context, parts []rclone.File, size int64, data []byte, offset int64) (int, error) {
	start := offset - offset%chunkSize
	end := min(size, offset+int64(len(data)))
	if offset >= size {
		return 0, io.EOF
	}

	var chunks []func() ([]byte, error)
	var fetching errgroup.Group
	for at := start; at < end; at += chunkSize {
		fetch := r.chunk(ctx, extent{file: parts[at/partSize], offset: at % partSize, size: min(chunkSize, size-at)})
		chunks = append(chunks, fetch)
		fetching.Go(func() error {
			_, err := fetch()
			return err
		})
	}
	if err := fetching.Wait(); err != nil {
		return 0, err
	}

	copied := 0
	for _, fetch := range chunks {
		chunk, err := fetch()
		if err != nil {
			return copied, err
		}
		offsetInChunk := (offset + int64(copied)) % chunkSize
		copied += copy(data[copied:], chunk[offsetInChunk:])
	}
	if copied < len(data) {
		return copied, io.EOF
	}
	return copied, nil
}

// chunk returns a function that reads an extent once. The latest cachedChunks of these functions are shared.
func (r *Reader) chunk(ctx context.Context, wanted extent) func() ([]byte, error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if fetch := r.chunks[wanted]; fetch != nil {
		return fetch
	}

	if r.chunks == nil {
		r.chunks = map[extent]func() ([]byte, error){}
	}
	fetch := lazy.Values(func() ([]byte, error) { return r.read(ctx, wanted) })
	r.chunks[wanted] = fetch
	r.order = append(r.order, wanted)

	if len(r.order) > cachedChunks {
		delete(r.chunks, r.order[0])
		r.order = r.order[1:]
	}
	return fetch
}

// complete downloads the sums of a source in an outline, and makes it read its images from the remote. A salvage
// can do without its sums.
func (r *Reader) complete(ctx context.Context, source *backupdir.Source) error {
	r.salvage = source.Salvage
	source.Images = func(name string, size int64) (io.ReaderAt, error) { return r.file(ctx, name, size) }

	for _, image := range source.Chain.Images {
		err := r.download(ctx, source.Path, backupdir.SumsName(image.ID, image.Disk), backupdir.SumsSize(image.Disk))
		if err != nil && (!source.Salvage || !errors.Is(err, backupdir.ErrDamaged)) {
			return err
		}
	}
	return nil
}

// download copies a file with a known size to a local directory.
func (r *Reader) download(ctx context.Context, dir, name string, size int64) error {
	content, err := r.file(ctx, name, size)
	if err != nil {
		return err
	}
	return store(filepath.Join(dir, name), io.NewSectionReader(content, 0, size), size)
}
