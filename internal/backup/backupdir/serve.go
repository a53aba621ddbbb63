package backupdir

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"sync"
	"sync/atomic"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/nbdserver"
	"virtlvm/internal/disk/hostfile"
)

// Source reads a chain, and verifies each block as it passes.
type Source struct {
	Repo
	Chain Chain
	// Images, if set, provides the content of the images in place of the Repo, which then has only their sums.
	Images func(name string, size int64) (io.ReaderAt, error)
	// Unverified ignores the checksums.
	Unverified bool
	// Partial verifies only the blocks that are read.
	Partial bool
}

// Serve calls use with the socket that exports the images of the chain, each under its index. Afterwards, it verifies the
// blocks of local images that QEMU has not read.
func (s Source) Serve(ctx context.Context, use func(ctx context.Context, socket string) error) error {
	var images []*verifiedImage
	var files []nbdserver.File
	for _, l := range s.Chain.Images {
		image, err := s.open(ctx, l)
		if err != nil {
			return err
		}
		defer image.close()
		images, files = append(images, image), append(files, withoutBacking{image})
	}
	err := nbdserver.Serve(ctx, files, use)
	for i := 0; i < len(images) && err == nil && s.Images == nil && !s.Unverified && !s.Partial; i++ {
		err = images[i].verifyRest()
	}
	return err
}

// withoutBacking hides the name of an image's backing file, which QEMU cannot resolve over NBD even if it is given that node.
type withoutBacking struct{ *verifiedImage }

func (w withoutBacking) Read(offset int64, length int, use func([]byte)) error {
	const first, end = 8, 20 // the name's offset and length in the header
	return w.verifiedImage.Read(offset, length, func(data []byte) {
		for at := max(offset, first); at < min(offset+int64(length), end); at++ {
			data[at-offset] = 0
		}
		use(data)
	})
}

// Stream calls use with the verified content of the chain's top image from an offset on.
func (s Source) Stream(ctx context.Context, offset int64, use func(io.Reader) error) error {
	image, err := s.open(ctx, s.Chain.Images[0])
	if err != nil {
		return err
	}
	defer image.close()
	return use(image.stream(offset))
}

// StreamSums is Stream for the sums of that image.
func (s Source) StreamSums(ctx context.Context, offset int64, use func(io.Reader) error) error {
	f, err := s.verifiedSums(ctx, s.Chain.Images[0])
	if err != nil {
		return err
	}
	return s.FS.Use(ctx, f, func(sums *hostfile.Handle) error { return use(io.NewSectionReader(sums, offset, f.Size-offset)) })
}

func (s Source) open(ctx context.Context, l Link) (_ *verifiedImage, err error) {
	image := newVerifiedImage(nil, strings.NewReader(""), l.File.Size, func() error {
		return s.markIfUnchanged(ctx, l, mismatch(l.File.Path))
	})
	open := func(f hostfile.File) (*hostfile.Handle, error) {
		h, err := s.FS.Open(ctx, f)
		if err == nil {
			image.handles = append(image.handles, h)
		}
		return h, err
	}
	switch {
	case s.Unverified:
	case l.Blocks == "": // version 1
		err = s.mark(ctx, l.name(), s.verifyImage(ctx, l))
	default:
		var f hostfile.File
		if f, err = s.verifiedSums(ctx, l); err == nil {
			image.sums, err = open(f)
		}
	}
	if err == nil && s.Images != nil {
		image.data, err = s.Images(l.name(), l.File.Size)
		image.damaged = func() error { return Damaged(l.name(), "the off-site copy of "+l.name(), WrongChecksum) }
	} else if err == nil {
		var data *hostfile.Handle
		if data, err = open(l.File); err == nil {
			image.data = data
			data.Direct()
		}
	}
	if err != nil {
		image.close()
	}
	return image, err
}

// markIfUnchanged records damage, unless a prune has changed the image while it was read without the directory's lock.
func (r Repo) markIfUnchanged(ctx context.Context, l Link, damage error) error {
	m, err := r.Load(ctx, l.ID)
	if d, _ := m.Disk(l.Target); err != nil || d.Checksum != l.Checksum {
		return api.Errorf(api.KindInUse, "a prune has changed %s while it was read; repeat the command", l.File.Path)
	}
	return r.mark(ctx, l.name(), damage)
}

// verifiedImage implements nbdserver.File.
type verifiedImage struct {
	data, sums io.ReaderAt
	size       int64
	seen       []atomic.Uint64 // one bit for each verified block
	damaged    func() error
	handles    []*hostfile.Handle
}

func newVerifiedImage(data, sums io.ReaderAt, size int64, damaged func() error) *verifiedImage {
	return &verifiedImage{data: data, sums: sums, size: size, seen: make([]atomic.Uint64, blocksIn(size)/64+1), damaged: damaged}
}

// stream reads each block once, from an offset that begins one.
func (v *verifiedImage) stream(offset int64) io.Reader {
	return &blockReader{image: v, offset: offset}
}

type blockReader struct {
	image  *verifiedImage
	offset int64
	rest   bytes.Buffer
}

func (r *blockReader) Read(into []byte) (int, error) {
	if length := min(hostfile.Chunk, r.image.size-r.offset); r.rest.Len() == 0 && length > 0 {
		if err := r.image.Read(r.offset, int(length), func(data []byte) { r.rest.Write(data) }); err != nil {
			return 0, err
		}
		r.offset += length
	}
	return r.rest.Read(into)
}

var buffers = sync.Pool{New: func() any { return new([]byte) }}

func (v *verifiedImage) close() {
	for _, h := range v.handles {
		h.Close()
	}
}

func (v *verifiedImage) Size() int64 { return v.size }

func (v *verifiedImage) Read(offset int64, length int, use func([]byte)) error {
	first, end := int(offset/blockSize), blocksIn(offset+int64(length))
	buffer := buffers.Get().(*[]byte)
	if size := (end - first) * blockSize; len(*buffer) < size {
		*buffer = hostfile.Buffer(size)
	}
	data, stored := (*buffer)[:(end-first)*blockSize], make([]byte, (end-first)*sumSize)
	inFile := int(max(0, min(int64(len(data)), v.size-int64(first)*blockSize)))
	clear(data[inFile:])
	n, err := v.data.ReadAt(data[:inFile], int64(first)*blockSize)
	if n == inFile {
		_, err = v.sums.ReadAt(stored, int64(first)*sumSize) // those that are not stored are unknown
	}
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return err // an abandoned call may still use the buffer
	case n < inFile:
		return v.damaged()
	}
	defer buffers.Put(buffer)
	for i := range blocksIn(int64(inFile)) {
		if want := binary.BigEndian.Uint64(stored[i*sumSize:]); want != unknown && want != sumOf(data[i*blockSize:min(inFile, (i+1)*blockSize)]) {
			return v.damaged()
		}
		v.seen[(first+i)/64].Or(1 << ((first + i) % 64))
	}
	use(data[offset%blockSize:][:length])
	return nil
}

func (v *verifiedImage) verifyRest() error {
	unseen := func(block int) bool { return block < blocksIn(v.size) && v.seen[block/64].Load()&(1<<(block%64)) == 0 }
	for first := range blocksIn(v.size) {
		n := 0
		for n < hostfile.Chunk/blockSize && unseen(first+n) {
			n++
		}
		if n == 0 {
			continue
		}
		if err := v.Read(int64(first)*blockSize, n*blockSize, func([]byte) {}); err != nil {
			return err
		}
	}
	return nil
}

// VerifyContent compares an image that is stored elsewhere with its sums, and returns damage if they differ.
func VerifyContent(image, sums io.ReaderAt, size int64, damage error) error {
	return newVerifiedImage(image, sums, size, func() error { return damage }).verifyRest()
}
