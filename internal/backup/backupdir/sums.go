package backupdir

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"os"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"virtlvm/internal/disk/hostfile"
)

const (
	blockSize = 64 << 10
	sumSize   = 8
	// unknown is the sum of a block that a merge may be writing.
	unknown = 0
)

// sums are the checksums of the blocks of an image file. A merge replaces only those of the blocks that it writes.
type sums []uint64

func blocksIn(size int64) int { return int((size + blockSize - 1) / blockSize) }

func sumOf(block []byte) uint64 { return max(xxhash.Sum64(block), unknown+1) }

// scan reads the selected ones of the first n blocks of a file.
func scan(ctx context.Context, f *os.File, n int, selected func(i int) bool, visit func(i int, block []byte)) error {
	const perRead = 32
	buffer := make([]byte, min(n, perRead)*blockSize)
	for first, end := 0, 0; first < n && ctx.Err() == nil; first = max(end, first+1) {
		for end = first; end < min(n, first+perRead) && selected(end); {
			end++
		}
		length, err := f.ReadAt(buffer[:(end-first)*blockSize], int64(first)*blockSize)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		for i := range end - first {
			visit(first+i, buffer[min(length, i*blockSize):min(length, (i+1)*blockSize)])
		}
	}
	return ctx.Err()
}

func everyBlock(int) bool { return true }

// advise is only a hint to the page cache, so it cannot fail.
func advise(f *os.File, advice int) { _ = unix.Fadvise(int(f.Fd()), 0, 0, advice) }

// compare reads the selected blocks of an image from the storage, and fails unless they have their sums.
func (r Repo) compare(ctx context.Context, image hostfile.File, want sums, selected func(i int) bool) error {
	return r.FS.Use(ctx, image, func(f *os.File) (damage error) {
		advise(f, unix.FADV_DONTNEED)
		err := scan(ctx, f, len(want), func(i int) bool { return damage == nil && want[i] != unknown && selected(i) }, func(i int, block []byte) {
			if sumOf(block) != want[i] {
				damage = mismatch(image.Path)
			}
		})
		return cmp.Or(err, damage)
	})
}

// seal flushes an image that QEMU has just written, computes the sums that are not known, and stores them for the backup
// id. It reads through the page cache, so that the sums describe what was written, at no further I/O.
func (r Repo) seal(ctx context.Context, image hostfile.File, known sums, id, target string) (Checksum, error) {
	var size int64
	var all sums
	if err := r.FS.Use(ctx, image, func(f *os.File) (err error) {
		if size, err = f.Seek(0, io.SeekEnd); err != nil {
			return err
		}
		all = make(sums, blocksIn(size))
		if copy(all, known) > 0 {
			advise(f, unix.FADV_RANDOM)
		}
		flushed := make(chan error)
		go func() { flushed <- f.Sync() }()
		err = scan(ctx, f, len(all), func(i int) bool { return all[i] == unknown }, func(i int, block []byte) { all[i] = sumOf(block) })
		return cmp.Or(<-flushed, err)
	}); err != nil {
		return Checksum{}, err
	}
	return r.storeSums(ctx, all, size, id, target)
}

func (r Repo) storeSums(ctx context.Context, s sums, size int64, id, target string) (Checksum, error) {
	data, _ := binary.Append(nil, binary.BigEndian, []uint64(s)) // the type has a fixed size
	c := Checksum{Size: size, Blocks: checksumOf(data).SHA256}
	return c, r.replace(ctx, sumsName(id, target, c), data)
}

// loadSums returns the sums of an image. For one of version 1, it reads and verifies the whole file.
func (r Repo) loadSums(ctx context.Context, image hostfile.File, l Link) (sums, error) {
	all := make(sums, blocksIn(l.Size))
	if l.Blocks == "" {
		return all, r.FS.Use(ctx, image, func(f *os.File) error {
			advise(f, unix.FADV_DONTNEED)
			whole := sha256.New()
			err := scan(ctx, f, len(all), everyBlock, func(i int, block []byte) { all[i] = sumOf(block); whole.Write(block) })
			if err == nil && hex.EncodeToString(whole.Sum(nil)) != l.SHA256 {
				return mismatch(image.Path)
			}
			return err
		})
	}
	name := sumsName(l.ID, l.Target, l.Checksum)
	data, err := r.read(ctx, name, int64(len(all))*sumSize)
	if _, short := binary.Decode(data, binary.BigEndian, []uint64(all)); short != nil || checksumOf(data).SHA256 != l.Blocks {
		return nil, cmp.Or(err, mismatch(r.path(name)))
	}
	return all, nil
}
