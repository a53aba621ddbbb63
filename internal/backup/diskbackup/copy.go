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
	"virtlvm/internal/disk/hostfile"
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

// source is a disk at the time of its backup.
type source struct {
	data nbd.Export
	// changes are the parts of an increment's bitmap. They can differ in size, so QEMU cannot merge them.
	changes []nbd.Export
}

// batch is a number of ascending blocks.
type batch struct {
	blocks []block
	reads  []storage.Range
	data   []byte // of the blocks that are not known to be zeros
}

type block struct {
	offset int64
	zero   bool
}

// copyDisk writes the image of a disk. It is the same for running and stopped guests.
func (j Job) copyDisk(ctx context.Context, d *disk, from source) error {
	return j.copyTo(ctx, d, from, func(ctx context.Context, write func(qcow2.Output) error) (err error) {
		d.Checksum, err = j.repo().WriteImage(ctx, j.Manifest.ID, d.Target, write)
		return err
	})
}

// copyTo calls store with the function that writes the image.
func (j Job) copyTo(ctx context.Context, d *disk, from source, store func(context.Context, func(qcow2.Output) error) error) error {
	spec := qcow2.Spec{Size: d.VirtualSize, Keys: d.keys}
	if d.Parent != "" {
		spec.Backing, spec.Cluster = backupdir.ImageName(d.Parent, d.Target), incrementCluster(d.VirtualSize)
	}
	qemuimg.Announce(j.Progress, "copying "+d.Target, d.VirtualSize)
	defer func() { _, _ = fmt.Fprintln(j.Progress) }()
	group, copying := errgroup.WithContext(ctx)
	batches := make(chan batch)
	group.Go(func() error {
		if err := from.read(copying, d.VirtualSize, batches); err != nil {
			return fmt.Errorf("cannot read %s: %w", d.Source, err)
		}
		close(batches)
		return nil
	})
	group.Go(func() error {
		return j.withCipher(copying, d, func(encrypt func(int64, []byte) error) error {
			spec.Encrypt = encrypt
			return store(copying, func(out qcow2.Output) error {
				return j.write(copying, qcow2.NewWriter(out, spec), d.VirtualSize, batches)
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
			if len(b.blocks) > 0 && time.Since(reported) > time.Second {
				qemuimg.Report(j.Progress, float64(b.blocks[len(b.blocks)-1].offset)/float64(size))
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

// read sends the blocks to copy. It reuses the data of a batch once the next one has been received.
func (s source) read(ctx context.Context, size int64, out chan<- batch) error {
	var conns []*nbd.Conn
	for _, e := range append([]nbd.Export{s.data}, s.changes...) {
		c, err := nbd.Dial(ctx, e)
		if err != nil {
			return err
		}
		defer c.Close()
		conns = append(conns, c)
	}
	if conns[0].Size != size {
		return fmt.Errorf("it has %d bytes instead of %d; repeat the command", conns[0].Size, size)
	}
	b, spare := batch{data: hostfile.Buffer(hostfile.Chunk)[:0]}, hostfile.Buffer(hostfile.Chunk)[:0]
	send := func() error {
		if err := conns[0].Read(b.data, b.reads); err != nil {
			return err
		}
		select {
		case out <- b:
			b, spare = batch{data: spare}, b.data[:0]
		case <-ctx.Done():
		}
		return ctx.Err()
	}
	for at := int64(0); at < size; at += window {
		blocks, err := blocksAt(at, conns[0], conns[1:])
		for i := 0; i < len(blocks) && err == nil; i++ {
			if b.add(blocks[i], size); len(b.data) == cap(b.data) || len(b.blocks) == window/unit {
				err = send()
			}
		}
		if err != nil {
			return err
		}
	}
	return send()
}

// blocksAt returns the changed blocks of a window or, without a bitmap, those with data.
func blocksAt(at int64, disk *nbd.Conn, bitmaps []*nbd.Conn) (blocks []block, _ error) {
	const changed, filled = 1, 2
	var states []byte
	mark := func(c *nbd.Conn, state byte) error {
		return c.Extents(storage.Range{Offset: at, Length: min(window, disk.Size-at)}, func(r storage.Range) {
			if states == nil {
				states = make([]byte, window/unit)
			}
			for i := (r.Offset - at) / unit; at+i*unit < r.Offset+r.Length; i++ {
				states[i] |= state
			}
		})
	}
	var err error
	for _, c := range bitmaps {
		if err == nil {
			err = mark(c, changed)
		}
	}
	if len(bitmaps) == 0 {
		err = mark(disk, changed|filled)
	} else if states != nil && err == nil {
		err = mark(disk, filled)
	}
	for i, state := range states {
		if state&changed != 0 {
			blocks = append(blocks, block{at + int64(i)*unit, state&filled == 0})
		}
	}
	return blocks, err
}
