package diskbackup

import (
	"math/bits"

	"virtlvm/internal/backup/nbd"
	"virtlvm/internal/disk/storage"
)

// blockSet is a set of blocks, each of which is named by its offset. It has one bit for each block, by window.
type blockSet map[int64]*[window / unit / 8]uint8

func bitOf(offset int64) (index int64, mask uint8) {
	n := offset % window / unit
	return n / 8, 1 << (n % 8)
}

func (s blockSet) add(offset int64) {
	if s[offset/window] == nil {
		s[offset/window] = new([window / unit / 8]uint8)
	}
	index, mask := bitOf(offset)
	s[offset/window][index] |= mask
}

func (s blockSet) has(offset int64) bool {
	part := s[offset/window]
	index, mask := bitOf(offset)
	return part != nil && part[index]&mask != 0
}

func (s blockSet) subtract(other blockSet) {
	for n, part := range other {
		if s[n] == nil {
			continue
		}
		for i, marks := range part {
			s[n][i] &^= marks
		}
	}
}

// size returns the number of bytes in the blocks.
func (s blockSet) size() (total int64) {
	for _, part := range s {
		for _, marks := range part {
			total += int64(bits.OnesCount8(marks)) * unit
		}
	}
	return total
}

// reported returns the blocks of the window at an offset that are in the extents of any of the exports.
func reported(at int64, exports ...*nbd.Conn) (blockSet, error) {
	s := blockSet{}
	for _, c := range exports {
		err := c.Extents(storage.Range{Offset: at, Length: window}, func(r storage.Range) {
			for offset := r.Offset - r.Offset%unit; offset < r.Offset+r.Length; offset += unit {
				s.add(offset)
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return s, nil
}
