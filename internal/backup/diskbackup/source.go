package diskbackup

import (
	"context"
	"fmt"

	"virtlvm/internal/backup/nbd"
	"virtlvm/internal/disk/hostfile"
)

// source is a disk at the time of its backup.
type source struct {
	data nbd.Export
	// changes are the parts of an increment's bitmap. They can differ in size, so QEMU cannot merge them.
	changes []nbd.Export
	// comparison, if set, selects further blocks.
	comparison *comparison
}

// connect calls use with connections to the exports. size is that of the disk.
func (s source) connect(ctx context.Context, size int64, use func(data *nbd.Conn, changes []*nbd.Conn) error) error {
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
	return use(conns[0], conns[1:])
}

// read sends the blocks to copy. It reuses the data of a batch once the next one has been received.
func (s source) read(ctx context.Context, disk *nbd.Conn, changes []*nbd.Conn, out chan<- batch) error {
	selectBlocks := blocksAt
	maxBlocks := window / unit
	if s.comparison != nil {
		selectBlocks = s.comparison.blocksAt
		maxBlocks = hostfile.Chunk / unit // the parent can have data for each
	}
	b := batch{data: hostfile.Buffer(hostfile.Chunk)[:0]}
	spare := hostfile.Buffer(hostfile.Chunk)[:0]
	send := func() error {
		if err := disk.Read(b.data, b.reads); err != nil {
			return err
		}
		if s.comparison != nil {
			if err := s.comparison.dropEqual(&b); err != nil {
				return err
			}
		}
		select {
		case out <- b:
			b, spare = batch{data: spare}, b.data[:0]
		case <-ctx.Done():
		}
		return ctx.Err()
	}
	for at := int64(0); at < disk.Size; at += window {
		blocks, err := selectBlocks(at, disk, changes)
		if err != nil {
			return err
		}
		for _, next := range blocks {
			b.add(next, disk.Size)
			if len(b.data) < cap(b.data) && len(b.blocks) < maxBlocks {
				continue
			}
			if err := send(); err != nil {
				return err
			}
		}
	}
	return send()
}

// blocksAt returns the changed blocks of a window or, without a bitmap, those with data.
func blocksAt(at int64, disk *nbd.Conn, bitmaps []*nbd.Conn) (blocks []block, _ error) {
	incremental := len(bitmaps) > 0
	wanted, err := reported(at, bitmaps...)
	if err != nil || incremental && len(wanted) == 0 {
		return nil, err
	}
	filled, err := reported(at, disk)
	if err != nil {
		return nil, err
	}
	if !incremental {
		wanted = filled
	}
	if len(wanted) == 0 {
		return nil, nil
	}
	for offset := at; offset < min(at+window, disk.Size); offset += unit {
		if wanted.has(offset) {
			blocks = append(blocks, block{offset: offset, zero: !filled.has(offset)})
		}
	}
	return blocks, nil
}
