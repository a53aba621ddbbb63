package storage

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	"golang.org/x/sys/unix"

	"virtlvm/internal/base/directio"
)

// allocation tells which guest offsets a qcow2 image defines by itself, as data or as zeros. It caches one L2 table.
type allocation struct {
	mapping
	loaded  int64 // index of the cached table, or -1
	entries []byte
}

func readAllocation(read Reader) (*allocation, error) {
	m, err := readMapping(read)
	return &allocation{mapping: m, loaded: -1}, err
}

// at reports whether a guest offset is defined, and up to which offset that answer is known to hold.
func (a *allocation) at(guest int64) (defined bool, end int64, err error) {
	const compressed, subclusters = 1 << 62, 32
	next := func(unit int64) int64 { return (guest/unit + 1) * unit }
	if index := guest / a.span(); index != a.loaded {
		if _, a.entries, err = a.table(guest); err != nil {
			return false, 0, err
		}
		a.loaded = index
	}
	if a.entries == nil {
		return false, next(a.span()), nil
	}
	entry := a.entries[guest%a.span()/a.cluster*a.entry:]
	if a.entry == 8 || int63(entry)&compressed != 0 {
		return binary.BigEndian.Uint64(entry) != 0, next(a.cluster), nil
	}
	bitmap := binary.BigEndian.Uint32(entry[8:]) | binary.BigEndian.Uint32(entry[12:])
	if bitmap == 0 || bitmap == math.MaxUint32 {
		return bitmap != 0, next(a.cluster), nil
	}
	unit := a.cluster / subclusters
	return bitmap>>(guest%a.cluster/unit)&1 != 0, next(unit), nil
}

// hides reports whether the image defines all that below defines between two guest offsets. nil stands for a raw image.
func (a *allocation) hides(below *allocation, from, to int64) (bool, error) {
	for from < to {
		defined, end, err := a.at(from)
		if err != nil {
			return false, err
		}
		if !defined && below == nil {
			return false, nil
		}
		if !defined {
			if defined, end, err = below.at(from); defined || err != nil {
				return false, err
			}
		}
		from = end
	}
	return true, nil
}

// covers reports whether the tables of top on the storage hide the pulled layers, as they do after a flushed block pull.
// remaining are the layers below those.
func (s *Scanner) covers(ctx context.Context, top Layer, pulled, remaining []Layer) (bool, error) {
	own, err := readAllocation(s.reader(ctx, top))
	if err != nil {
		return false, err
	}
	visible := top.Header.Size // a short layer hides the ends of those below it
	for _, l := range pulled {
		below, size, err := s.allocationOf(ctx, l)
		if err != nil {
			return false, err
		}
		visible = min(visible, size)
		if hidden, err := own.hides(below, 0, visible); !hidden {
			return false, err
		}
	}
	if len(remaining) == 0 {
		return true, nil
	}
	_, size, err := s.allocationOf(ctx, remaining[0])
	if err != nil {
		return false, err
	}
	return own.hides(nil, visible, min(size, top.Header.Size))
}

// allocationOf returns the allocation of a layer, which is nil if it is raw, and its virtual size.
func (s *Scanner) allocationOf(ctx context.Context, l Layer) (a *allocation, size int64, err error) {
	switch l.Format {
	case Qcow2:
		a, err = readAllocation(s.reader(ctx, l))
		return a, l.Header.Size, err
	case Raw:
		size, err = s.rawSize(ctx, l)
		return nil, size - l.Header.Keys.Length, err
	}
	return nil, 0, fmt.Errorf("%s has the format %s", l.Path, l.Format)
}

func (s *Scanner) reader(ctx context.Context, l Layer) Reader {
	if ref, isLV := s.resolve(l.Path); isLV && ref.VG != "" {
		return s.Readers(ctx, s.Resolver.Root, ref.VG)(ref.LV)
	}
	return func(r Range) ([]byte, error) { return Read(ctx, s.Resolver.Root+l.Path, r) }
}

// rawSize returns the size of the volume, device or file of a layer.
func (s *Scanner) rawSize(ctx context.Context, l Layer) (int64, error) {
	if v, managed, err := s.volumeOf(ctx, l); managed || err != nil {
		return v.Size, err
	}
	path := s.Resolver.Root + l.Path
	return directio.Await(ctx, readTimeout, func(context.Context) (int64, error) {
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() { // root may be unable to open it on NFS
			return info.Size(), nil
		}
		f, err := directio.Open(path, os.O_RDONLY|unix.O_NONBLOCK)
		if err != nil {
			return 0, err
		}
		size, err := f.Seek(0, io.SeekEnd)
		return size, errors.Join(err, f.Close())
	})
}
