package backupdir

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"strings"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"virtlvm/internal/disk/hostfile"
)

const (
	blockSize = 64 << 10
	sumSize   = 8
	// unknown is the sum of a block that a merge may be writing.
	unknown = 0
)

// sums are the checksums of consecutive blocks of an image file. A merge replaces only those of the blocks that it writes.
type sums struct {
	first  int // number of the first block
	values []uint64
}

func blocksIn(size int64) int { return int((size + blockSize - 1) / blockSize) }

func sumOf(block []byte) uint64 { return max(xxhash.Sum64(block), unknown+1) }

const (
	blocksPerRead = 32
	readsAtOnce   = 8
)

// blockRun is a number of adjacent blocks that are read together.
type blockRun struct {
	first, end int // indexes into the values
	data       []byte
}

// scan reads the selected blocks of an image, with several reads at once. Its callbacks receive indexes into the values, and are
// called in order.
func (s sums) scan(f io.ReaderAt, selected func(i int) bool, visit func(i int, block []byte)) error {
	buffer := hostfile.Buffer(min(len(s.values), readsAtOnce*blocksPerRead) * blockSize)
	for runs := s.runsFrom(0, selected); len(runs) > 0; runs = s.runsFrom(runs[len(runs)-1].end, selected) {
		if err := s.read(f, runs, buffer); err != nil {
			return err
		}
		for _, run := range runs {
			for i := range run.end - run.first {
				visit(run.first+i, run.data[min(len(run.data), i*blockSize):min(len(run.data), (i+1)*blockSize)])
			}
		}
	}
	return nil
}

// runsFrom returns the next runs of selected blocks, as many as are read at once.
func (s sums) runsFrom(first int, selected func(i int) bool) (runs []blockRun) {
	for first < len(s.values) && len(runs) < readsAtOnce {
		end := first
		for end < min(len(s.values), first+blocksPerRead) && selected(end) {
			end++
		}
		if end > first {
			runs = append(runs, blockRun{first: first, end: end})
		}
		first = max(end, first+1)
	}
	return runs
}

// read sets the data of the runs to parts of a buffer. It is short at the end of the file.
func (s sums) read(f io.ReaderAt, runs []blockRun, buffer []byte) error {
	var reads errgroup.Group
	for i, run := range runs {
		data := buffer[:(run.end-run.first)*blockSize]
		buffer = buffer[len(data):]
		reads.Go(func() error {
			length, err := f.ReadAt(data, int64(s.first+run.first)*blockSize)
			runs[i].data = data[:length]
			if errors.Is(err, io.EOF) {
				return nil
			}
			return err
		})
	}
	return reads.Wait()
}

// compare reads the selected blocks of an image from the storage, and fails unless they have their sums.
func (r Repo) compare(ctx context.Context, s sums, f *hostfile.Handle, l Link, selected func(block int) bool) (damage error) {
	f.Advise(unix.FADV_DONTNEED)
	isWanted := func(i int) bool { return damage == nil && s.values[i] != unknown && selected(s.first+i) }
	err := s.scan(r.reader(ctx, l.name(), f), isWanted, func(i int, block []byte) {
		if sumOf(block) != s.values[i] {
			damage = mismatch(l.File.Path)
		}
	})
	return cmp.Or(err, damage)
}

// eachSums visits the verified sums for the first size bytes of an image, 8 GiB at a time. Those that are not stored
// are unknown.
func (r Repo) eachSums(ctx context.Context, l Link, size int64, visit func(image *hostfile.Handle, s sums) error) error {
	const perVisit = 1 << 17
	var stored io.ReaderAt = strings.NewReader("")
	if l.Blocks != "" {
		f, err := r.verifiedSums(ctx, l)
		if err != nil {
			return err
		}
		open, err := r.FS.Open(ctx, f)
		if err != nil {
			return err
		}
		defer open.Close()
		stored = open
	}
	return r.FS.Use(ctx, l.File, func(image *hostfile.Handle) error {
		for first := 0; first < blocksIn(size); first += perVisit {
			s := sums{first, make([]uint64, min(perVisit, blocksIn(size)-first))}
			data := make([]byte, len(s.values)*sumSize)
			if _, err := stored.ReadAt(data, int64(first)*sumSize); err != nil && !errors.Is(err, io.EOF) {
				return err
			}
			if _, err := binary.Decode(data, binary.BigEndian, s.values); err != nil {
				return err
			}
			if err := visit(image, s); err != nil {
				return err
			}
		}
		return nil
	})
}

// verifiedSums returns the file with the sums of an image.
func (r Repo) verifiedSums(ctx context.Context, l Link) (hostfile.File, error) {
	name := sumsName(l.ID, l.Target, l.Checksum)
	f, err := r.stat(ctx, name)
	if err != nil {
		return f, err
	}
	return f, r.mark(ctx, name, r.verifyFile(ctx, f, Checksum{SHA256: l.Blocks}))
}

// editSums is eachSums, and stores the edited sums for the backup id.
func (r Repo) editSums(ctx context.Context, l Link, size int64, id string, edit func(*hostfile.Handle, sums) error) (Checksum, error) {
	return r.storeSums(ctx, id, l.Target, func(out *hostfile.Handle) (int64, error) {
		return size, r.eachSums(ctx, l, size, func(image *hostfile.Handle, s sums) error {
			if err := edit(image, s); err != nil {
				return err
			}
			return binary.Write(out, binary.BigEndian, s.values)
		})
	})
}

// seal flushes an image that QEMU has written, computes the sums that are not known, and stores them for the backup id.
func (r Repo) seal(ctx context.Context, l Link, id string) (_ Checksum, err error) {
	if l.File, err = r.stat(ctx, l.name()); err != nil {
		return Checksum{}, err
	}
	return r.editSums(ctx, l, l.File.Size, id, func(image *hostfile.Handle, s sums) error {
		if err := image.Sync(); err != nil {
			return err
		}
		image.Advise(unix.FADV_RANDOM)
		lacksSum := func(i int) bool { return s.values[i] == unknown }
		return s.scan(r.reader(ctx, l.name(), image), lacksSum, func(i int, block []byte) { s.values[i] = sumOf(block) })
	})
}

// storeSums creates a file of sums atomically and durably. write returns the size of their image.
func (r Repo) storeSums(ctx context.Context, id, target string, write func(*hostfile.Handle) (int64, error)) (c Checksum, _ error) {
	f, err := r.create(ctx, sumsName(id, target, Checksum{Blocks: "0000000000000000"})+tempSuffix, nil, false)
	if err == nil {
		err = r.FS.Use(ctx, f, func(out *hostfile.Handle) (err error) {
			if c.Size, err = write(out); err != nil {
				return err
			}
			return out.Sync()
		})
	}
	if err == nil {
		c.Blocks, _, err = r.FS.Checksum(ctx, f)
	}
	if err != nil {
		return c, err
	}
	return c, r.FS.Replace(ctx, f.Path, r.path(sumsName(id, target, c)))
}
