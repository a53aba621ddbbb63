package diskbackup

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/nbd"
	"virtlvm/internal/disk/hostfile"
)

// comparison finds the blocks that differ from the parent although no bitmap marks them.
type comparison struct {
	parent    *nbd.Conn
	buffer    []byte
	differing blockSet
}

// compareDisk writes an increment with every block that is marked or differs from the parent. If the parent turns out to be
// damaged, it writes a full image.
func (j Job) compareDisk(ctx context.Context, d *disk, from source) error {
	differing := blockSet{}
	err := j.withParent(ctx, d, func(chain backupdir.Source) error {
		return j.exportChain(ctx, chain, func(ctx context.Context, export nbd.Export) error {
			parent, err := nbd.Dial(ctx, export)
			if err != nil {
				return err
			}
			defer parent.Close()
			from.comparison = &comparison{parent: parent, buffer: hostfile.Buffer(hostfile.Chunk), differing: differing}
			return j.writeImage(ctx, d, from)
		})
	})
	if errors.Is(err, backupdir.ErrDamaged) {
		d.dropParent(fmt.Sprintf("the previous backup is unusable: %v", err))
		return j.writeImage(ctx, d, source{data: from.data})
	}
	isExpected := d.Comparison.Reason == replacedImage || d.Comparison.Reason == exposedImage // no bitmap is meant to record that
	if d.since != "" && !isExpected {
		d.missed = differing
	}
	return err
}

// blocksAt returns the blocks of a window that are marked, or have data on either side.
func (c *comparison) blocksAt(at int64, disk *nbd.Conn, bitmaps []*nbd.Conn) (blocks []block, _ error) {
	marked, err := reported(at, bitmaps...)
	if err != nil {
		return nil, err
	}
	filled, err := reported(at, disk)
	if err != nil {
		return nil, err
	}
	stored, err := reported(at, c.parent)
	if err != nil {
		return nil, fmt.Errorf("cannot read the previous backup: %w", err)
	}
	if len(marked)+len(filled)+len(stored) == 0 {
		return nil, nil
	}
	for offset := at; offset < min(at+window, disk.Size); offset += unit {
		b := block{offset: offset, zero: !filled.has(offset)}
		if marked.has(offset) {
			blocks = append(blocks, b)
			continue
		}
		b.unmarked = true
		b.inParent = stored.has(offset)
		if !b.zero || b.inParent {
			blocks = append(blocks, b)
		}
	}
	return blocks, nil
}

// dropEqual removes the unmarked blocks that equal those of the parent from a batch that has been read.
func (c *comparison) dropEqual(b *batch) error {
	previous := batch{data: c.buffer[:0]}
	for _, next := range b.blocks {
		if next.inParent {
			previous.add(block{offset: next.offset}, c.parent.Size)
		}
	}
	if err := c.parent.Read(previous.data, previous.reads); err != nil {
		return fmt.Errorf("cannot read the previous backup: %w", err)
	}
	present := *b
	b.blocks = b.blocks[:0]
	b.data = b.data[:0]
	for _, next := range present.blocks {
		content := present.take(!next.zero)
		if next.unmarked {
			if bytes.Equal(content, previous.take(next.inParent)) {
				continue
			}
			c.differing.add(next.offset)
		}
		b.blocks = append(b.blocks, block{offset: next.offset, zero: next.zero})
		if !next.zero {
			b.data = append(b.data, content...)
		}
	}
	return nil
}

// take returns the content of the next block, and removes it from the data.
func (b *batch) take(hasData bool) []byte {
	if !hasData {
		return zeros[:]
	}
	content := b.data[:unit]
	b.data = b.data[unit:]
	return content
}
