package backupdir

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"virtlvm/internal/disk/hostfile"
)

// verifiedImage implements nbdserver.File.
type verifiedImage struct {
	data, sums io.ReaderAt
	size       int64
	seen       blockBits // the verified blocks
	lost       blockBits // if set, it collects the damaged blocks, which are then no error
	// mend, if set, edits each of the lost blocks that is read.
	mend    func(offset int64, block []byte)
	damaged func() error
	handles []*hostfile.Handle
}

// blockBits is a set of block numbers.
type blockBits []atomic.Uint64

func (b blockBits) add(block int) { b[block/64].Or(1 << (block % 64)) }

func (b blockBits) has(block int) bool {
	return block/64 < len(b) && b[block/64].Load()&(1<<(block%64)) != 0
}

func newVerifiedImage(data, sums io.ReaderAt, size int64, damaged func() error) *verifiedImage {
	return &verifiedImage{data: data, sums: sums, size: size, seen: make(blockBits, blocksIn(size)/64+1), damaged: damaged}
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
	if err := v.fetch(data[:inFile], int64(first)*blockSize); err != nil {
		return err // an abandoned call may still use the buffer
	}
	defer buffers.Put(buffer)
	if _, err := v.sums.ReadAt(stored, int64(first)*sumSize); err != nil && !errors.Is(err, io.EOF) { // the rest is unknown
		return err
	}
	for i := range blocksIn(int64(inFile)) {
		want := binary.BigEndian.Uint64(stored[i*sumSize:])
		if want != unknown && want != sumOf(data[i*blockSize:min(inFile, (i+1)*blockSize)]) {
			if err := v.damaged(); v.lost == nil {
				return err
			}
			v.lost.add(first + i)
			if v.mend != nil {
				v.mend(int64(first+i)*blockSize, data[i*blockSize:][:blockSize])
			}
		}
		v.seen.add(first + i)
	}
	use(data[offset%blockSize:][:length])
	return nil
}

// fetch reads without verifying. If damage is collected, the unreadable pages become zeros.
func (v *verifiedImage) fetch(data []byte, offset int64) error {
	n, err := v.data.ReadAt(data, offset)
	if n == len(data) {
		return nil
	}
	if errors.Is(err, io.EOF) {
		err = v.damaged()
	}
	if v.lost == nil || !errors.Is(err, ErrDamaged) {
		return err
	}
	if len(data) <= pageSize {
		clear(data[n:])
		v.lost.add(int(offset / blockSize))
		return nil
	}
	for page := range slices.Chunk(data, pageSize) {
		if err := v.fetch(page, offset); err != nil {
			return err
		}
		offset += pageSize
	}
	return nil
}

// ReadAt implements io.ReaderAt, but delivers zeros beyond the end.
func (v *verifiedImage) ReadAt(data []byte, offset int64) (n int, _ error) {
	err := v.Read(offset, len(data), func(verified []byte) { n = copy(data, verified) })
	return n, err
}

// verifyRest reads the blocks that are not yet verified. Those that a newer image hides are scattered, so it reads many runs at once.
func (v *verifiedImage) verifyRest() error {
	const (
		runsAtOnce = 16
		longestRun = 16 // blocks
	)
	var reads errgroup.Group
	var hasFailed atomic.Bool
	reads.SetLimit(runsAtOnce)
	for next := 0; next < blocksIn(v.size) && !hasFailed.Load(); {
		first := next
		for next < min(blocksIn(v.size), first+longestRun) && !v.seen.has(next) {
			next++
		}
		length := (next - first) * blockSize
		if length == 0 {
			next++
			continue
		}
		reads.Go(func() error {
			err := v.Read(int64(first)*blockSize, length, func([]byte) {})
			if err != nil {
				hasFailed.Store(true)
			}
			return err
		})
	}
	return reads.Wait()
}

// VerifyContent compares an image that is stored elsewhere with its sums, and returns damage if they differ.
func VerifyContent(image, sums io.ReaderAt, size int64, damage error) error {
	return newVerifiedImage(image, sums, size, func() error { return damage }).verifyRest()
}
