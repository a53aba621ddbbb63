package backupdir

import (
	"bufio"
	"context"
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qcow2"
)

// WriteImage creates the image of a disk and its sums in one pass. QEMU can open the file, so that a guest can start from it.
func (r Repo) WriteImage(ctx context.Context, id, target string, write func(qcow2.Output) error) (Checksum, error) {
	file, err := r.create(ctx, ImageName(id, target), nil, true)
	if err != nil {
		return Checksum{}, err
	}
	return r.fillImage(ctx, file, id, target, write)
}

func (r Repo) fillImage(ctx context.Context, file hostfile.File, id, target string, write func(qcow2.Output) error) (Checksum, error) {
	return r.storeSums(ctx, id, target, func(sums *hostfile.Handle) (size int64, _ error) {
		err := r.FS.Use(ctx, file, func(image *hostfile.Handle) (err error) {
			if size, err = writeWithSums(image, sums, write); err != nil {
				return err
			}
			return image.Sync()
		})
		return size, err
	})
}

func writeWithSums(image, sums qcow2.Output, write func(qcow2.Output) error) (size int64, _ error) {
	w := &imageWriter{image: bufio.NewWriterSize(image, 1<<20), sums: bufio.NewWriterSize(sums, blockSize), block: xxhash.New()}
	if err := write(w); err != nil {
		return 0, err
	}
	return w.size, w.finish(image, sums)
}

// imageWriter computes the sums of what passes through it. It keeps the first block, whose header comes last.
type imageWriter struct {
	image, sums *bufio.Writer
	head        []byte
	block       *xxhash.Digest
	size        int64
}

func (w *imageWriter) Write(data []byte) (int, error) {
	w.head = append(w.head, data[:min(len(data), blockSize-len(w.head))]...)
	for rest := data; len(rest) > 0; {
		n, err := w.block.Write(rest[:min(int64(len(rest)), blockSize-w.size%blockSize)])
		if err != nil {
			return 0, err
		}
		if rest, w.size = rest[n:], w.size+int64(n); w.size%blockSize == 0 {
			if err := w.endBlock(); err != nil {
				return 0, err
			}
		}
	}
	return w.image.Write(data)
}

func (w *imageWriter) WriteAt(data []byte, offset int64) (int, error) {
	return copy(w.head[offset:], data), nil
}

func (w *imageWriter) endBlock() error {
	defer w.block.Reset()
	return binary.Write(w.sums, binary.BigEndian, max(w.block.Sum64(), unknown+1))
}

func (w *imageWriter) finish(image, sums qcow2.Output) error {
	if w.size%blockSize != 0 {
		if err := w.endBlock(); err != nil {
			return err
		}
	}
	err := w.image.Flush()
	if err == nil {
		err = w.sums.Flush()
	}
	if err == nil {
		_, err = image.WriteAt(w.head, 0)
	}
	if err == nil {
		_, err = sums.WriteAt(binary.BigEndian.AppendUint64(nil, sumOf(w.head)), 0)
	}
	return err
}
