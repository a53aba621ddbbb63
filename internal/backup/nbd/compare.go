package nbd

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"

	"virtlvm/internal/disk/storage"
)

const (
	// block is the unit in which a comparison tells data from empty space.
	block = 64 << 10
	// window is the part of a disk whose extents are queried at once.
	window = 1 << 30
	// QEMU serves 16 requests of a connection at once, and reads 8 scattered clusters of each at once.
	blocksPerRequest = 8
	blocksPerBatch   = 16 * blocksPerRequest
)

var zeroBlock [block]byte

// Compare fails unless a guest would read the same from a source and its copy. It reads from both at once, and only where
// they may have data. As for qemu-img compare, zeros follow the end of the smaller disk. progress receives values from 0 to 1.
func Compare(source, duplicate *Conn, progress func(done float64)) error {
	pair := sides{newSide("source", source), newSide("copy", duplicate)}
	size := max(source.Size, duplicate.Size)
	for start := int64(0); start < size; start += window {
		if err := pair.both(func(s *side) error { return s.survey(start) }); err != nil {
			return err
		}
		for offsets := range slices.Chunk(pair.blocksWithData(start), blocksPerBatch) {
			if err := pair.compare(offsets); err != nil {
				return err
			}
			progress(float64(offsets[len(offsets)-1]) / float64(size))
		}
	}
	progress(1)
	return nil
}

type sides [2]*side

func (p sides) both(do func(*side) error) error {
	var failures [2]error
	var running sync.WaitGroup
	for i, s := range p {
		running.Go(func() {
			if err := do(s); err != nil {
				failures[i] = fmt.Errorf("cannot read the %s: %w", s.name, err)
			}
		})
	}
	running.Wait()
	return errors.Join(failures[:]...)
}

// blocksWithData returns the offsets of the blocks in the surveyed window for which either side may have data.
func (p sides) blocksWithData(start int64) (offsets []int64) {
	for offset := start; offset < start+window; offset += block {
		if p[0].hasData(offset) || p[1].hasData(offset) {
			offsets = append(offsets, offset)
		}
	}
	return offsets
}

func (p sides) compare(offsets []int64) error {
	if err := p.both(func(s *side) error { return s.read(offsets) }); err != nil {
		return err
	}
	for _, offset := range offsets {
		if !bytes.Equal(p[0].take(offset), p[1].take(offset)) {
			return fmt.Errorf("the copy differs from its source after offset %d", offset)
		}
	}
	return nil
}

// side is one disk of a comparison.
type side struct {
	name   string
	conn   *Conn
	filled [window / block]bool // the blocks of the surveyed window that may have data
	buffer []byte
	rest   []byte // what has been read, and not yet taken
}

func newSide(name string, conn *Conn) *side {
	return &side{name: name, conn: conn, buffer: make([]byte, blocksPerBatch*block)}
}

func (s *side) survey(start int64) error {
	clear(s.filled[:])
	return s.conn.Extents(storage.Range{Offset: start, Length: window}, func(r storage.Range) {
		for offset := r.Offset - r.Offset%block; offset < r.End(); offset += block {
			s.filled[offset%window/block] = true
		}
	})
}

func (s *side) hasData(offset int64) bool { return s.filled[offset%window/block] }

// read fetches those of the ascending blocks that have data.
func (s *side) read(offsets []int64) error {
	var requests []storage.Range
	var total int64
	for _, offset := range offsets {
		if !s.hasData(offset) {
			continue
		}
		length := min(block, s.conn.Size-offset)
		total += length
		last := len(requests) - 1
		if last >= 0 && requests[last].End() == offset && requests[last].Length < blocksPerRequest*block {
			requests[last].Length += length
		} else {
			requests = append(requests, storage.Range{Offset: offset, Length: length})
		}
	}
	s.rest = s.buffer[:(total+block-1)/block*block]
	clear(s.rest[total:]) // the disk can end within its last block
	return s.conn.Read(s.buffer, requests)
}

// take returns the content of the next of the blocks that were passed to read.
func (s *side) take(offset int64) []byte {
	if !s.hasData(offset) {
		return zeroBlock[:]
	}
	content := s.rest[:block]
	s.rest = s.rest[block:]
	return content
}
