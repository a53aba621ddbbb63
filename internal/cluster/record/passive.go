package record

import (
	"context"
	"errors"

	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lvm"
)

// ReadChanged reads a record from segments that the caller has located, without LVM and without a lock. If the record
// still has the known generation, only its header is read and Sections is nil.
func (s Store) ReadChanged(ctx context.Context, v model.Volume, segments []lvm.Extent, known uint64) (Record, error) {
	rec, _, err := s.readUnless(ctx, v, segments, func(h header) bool { return h.Generation == known })
	return rec, err
}

// readUnless is ReadChanged for a caller that recognizes a header. It also returns that, unless the segments have proved outdated.
func (s Store) readUnless(ctx context.Context, v model.Volume, segments []lvm.Extent, isKnown func(header) bool) (Record, header, error) {
	if len(segments) == 0 {
		rec, err := s.read(ctx, v)
		return rec, header{}, err
	}
	r := segmentReader(ctx, s.Root, segments)
	h, _, err := readHeader(r, v.ID.LV)
	rec := headOf(h, v)
	if err == nil && !isKnown(h) {
		rec.Sections, err = readSections(r, h)
	}
	switch {
	case err == nil:
		return rec, h, nil
	case errors.Is(err, context.DeadlineExceeded):
		return rec, header{}, unreadable(v, err)
	}
	rec, err = s.read(ctx, v) // it may have been extended or moved
	return rec, header{}, err
}
