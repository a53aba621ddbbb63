package diskbackup

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/nbd"
	"virtlvm/internal/disk/qcow2"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

const (
	// unit is the size of the blocks in which changes and zeros are detected.
	unit = qcow2.DefaultCluster
	// window is the part of a disk whose state is queried at once.
	window = 1 << 30
	// request limits one read, because a write of the guest to the same range waits for it.
	request = 1 << 20
)

// batch is a number of ascending blocks.
type batch struct {
	blocks []block
	reads  []storage.Range
	data   []byte // of the blocks that are not known to be zeros
	end    int64  // the offset up to which the disk has been read
}

type block struct {
	offset int64
	zero   bool
	// unmarked means that it is stored only if it differs from the parent, and inParent that the parent then has data there.
	unmarked, inParent bool
}

// copyDisk writes the image of a disk. It is the same for running and stopped guests.
func (j Job) copyDisk(ctx context.Context, d *disk, from source) error {
	if d.reliesOnBitmap() {
		if err := j.checkEnd(ctx, d, from); err != nil {
			return err
		}
	}
	return j.copyChecked(ctx, d, from)
}

// copyChecked is copyDisk after checkEnd.
func (j Job) copyChecked(ctx context.Context, d *disk, from source) error {
	if d.Compared() {
		return j.compareDisk(ctx, d, from)
	}
	return j.writeImage(ctx, d, from)
}

func (j Job) writeImage(ctx context.Context, d *disk, from source) error {
	return j.copyTo(ctx, d, from, func(ctx context.Context, write func(qcow2.Output) error) (err error) {
		d.Checksum, err = j.repo().WriteImage(ctx, j.Manifest.ID, d.Target, write)
		return err
	})
}

// copyTo calls store with the function that writes the image.
func (j Job) copyTo(ctx context.Context, d *disk, from source, store func(context.Context, func(qcow2.Output) error) error) error {
	spec := qcow2.Spec{Size: d.VirtualSize, Keys: d.keys, Compressed: j.Compress && d.keys == nil}
	if d.Parent != "" {
		spec.Backing = backupdir.ImageName(d.Parent, d.Target)
	}
	if d.Parent != "" && !spec.Compressed { // small clusters compress badly
		spec.Cluster = incrementCluster(d.VirtualSize)
	}
	phase := "copying "
	if d.Compared() {
		phase = "comparing "
	}
	qemuimg.Announce(j.Progress, phase+d.Target, d.VirtualSize)
	defer fmt.Fprintln(j.Progress)
	group, copying := errgroup.WithContext(ctx)
	batches := make(chan batch)
	group.Go(func() error {
		err := from.connect(copying, d.VirtualSize, func(disk *nbd.Conn, changes []*nbd.Conn) error {
			return from.read(copying, disk, changes, batches)
		})
		if err != nil {
			return fmt.Errorf("cannot read %s: %w", d.Source, err)
		}
		close(batches)
		return nil
	})
	group.Go(func() error {
		return j.withCipher(copying, d, func(encrypt func(int64, []byte) error) error {
			spec.Encrypt = encrypt
			return store(copying, func(out qcow2.Output) error {
				image := qcow2.NewWriter(out, spec)
				err := j.write(copying, image, d.VirtualSize, batches)
				if spec.Compressed {
					d.Compression = backupdir.Compression{Type: backupdir.Zstd, Data: image.Stored()}
				}
				return err
			})
		})
	})
	err := group.Wait()
	return cmp.Or(ctx.Err(), err)
}

func (j Job) write(ctx context.Context, image *qcow2.Writer, size int64, batches <-chan batch) error {
	for reported := (time.Time{}); ; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case b, more := <-batches:
			if !more {
				return image.Close()
			}
			if err := b.write(image); err != nil {
				return err
			}
			if b.end > 0 && time.Since(reported) > time.Second {
				qemuimg.Report(j.Progress, float64(b.end)/float64(size))
				reported = time.Now()
			}
		}
	}
}

var zeros [unit]byte

// write stores the blocks, with one call for adjacent data.
func (b batch) write(image *qcow2.Writer) (err error) {
	for blocks, data := b.blocks, b.data; len(blocks) > 0 && err == nil; {
		n, at := 0, blocks[0].offset
		for n < len(blocks) && blocks[n] == (block{offset: at + int64(n)*unit}) && !bytes.Equal(data[n*unit:][:unit], zeros[:]) {
			n++
		}
		if n > 0 {
			err = image.Data(at, data[:n*unit])
		} else {
			n, err = 1, image.Zero(at, unit)
		}
		if !blocks[0].zero {
			data = data[n*unit:]
		}
		blocks = blocks[n:]
	}
	return err
}

func (b *batch) add(next block, size int64) {
	b.end = min(next.offset+unit, size)
	if b.blocks = append(b.blocks, next); next.zero {
		return
	}
	length := min(unit, size-next.offset)
	b.data = b.data[:len(b.data)+unit]
	clear(b.data[len(b.data)-unit:][length:])
	if last := len(b.reads) - 1; last >= 0 && b.reads[last].Offset+b.reads[last].Length == next.offset && b.reads[last].Length < request {
		b.reads[last].Length += length
	} else {
		b.reads = append(b.reads, storage.Range{Offset: next.offset, Length: length})
	}
}
