package qcow2

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
)

const (
	// readsAtOnce limits the reads of a Disk from its files.
	readsAtOnce = 32
	// readUnit is the number of bytes for which a long read counts once more. A few of those keep the storage busy,
	// and each needs memory.
	readUnit = 512 << 10
)

// Fetch calls use with a range of the file of an image, given the image's index in its chain.
type Fetch func(image int, at Extent, use func(data []byte)) error

// Disk reads the content of a chain of unencrypted images. Unlike QEMU, it fetches neighbouring clusters of an image together, although
// other images lie between them on the disk. It is safe for concurrent use.
type Disk struct {
	size        int64
	fetch       Fetch
	readsHidden bool
	reads       *semaphore.Weighted
	chains      sync.Pool // of *cursor
	decoders    sync.Pool // of *zstd.Decoder
}

// cursor is a chain whose images have their own L2 tables.
type cursor struct{ images []*Image }

// NewDisk takes a complete chain, newest first. readsHidden lets a read include the clusters that a newer image hides, if that saves
// another one.
func NewDisk(chain []*Image, fetch Fetch, readsHidden bool) (*Disk, error) {
	if slices.ContainsFunc(chain, func(im *Image) bool { return im.encrypted }) {
		return nil, errors.New("only QEMU reads an encrypted image")
	}
	d := &Disk{size: chain[0].size, fetch: fetch, readsHidden: readsHidden, reads: semaphore.NewWeighted(readsAtOnce)}
	d.chains.New = func() any {
		c := &cursor{}
		for _, im := range chain {
			own := *im
			own.l2 = make([]byte, im.cluster)
			own.table = -1
			c.images = append(c.images, &own)
		}
		return c
	}
	return d, nil
}

// Size returns the virtual size, in bytes.
func (d *Disk) Size() int64 { return d.size }

// piece is a range of the disk that either reads as zeros, or is within one cluster of an image.
type piece struct {
	Extent
	image        int
	stored       Extent // in the file; empty for zeros
	isCompressed bool
	skip         int64 // bytes that precede the piece in a compressed cluster
}

func (p piece) isZero() bool { return p.stored.Length == 0 }

func (e Extent) end() int64 { return e.Offset + e.Length }

// pieceAt returns the start of a range.
func (c *cursor) pieceAt(area Extent) (piece, error) {
	p := piece{Extent: area}
	at := area.Offset
	for i, im := range c.images {
		if at >= im.size { // it also hides what a larger backing image has there
			break
		}
		p.Length = min(p.Length, im.size-at, im.span()-at%im.span())
		if im.tableAt(at) == 0 {
			continue
		}
		p.Length = min(p.Length, im.cluster-at%im.cluster)
		entry, err := im.entry(at)
		if err != nil {
			return p, err
		}
		if entry == 0 {
			continue
		}

		p.image = i
		p.stored = im.place(entry)
		p.isCompressed = entry&compressed != 0
		p.skip = at % im.cluster
		if p.isCompressed && !im.zstd {
			return p, errUnsupported
		}
		if !p.isCompressed && !p.isZero() {
			p.stored = Extent{p.stored.Offset + p.skip, p.Length}
		}
		break
	}
	return p, nil
}

// eachPiece visits the pieces of a range in order, until visit returns false.
func (d *Disk) eachPiece(area Extent, visit func(piece) bool) error {
	c := d.chains.Get().(*cursor)
	defer d.chains.Put(c)
	for at := area.Offset; at < area.end(); {
		p, err := c.pieceAt(Extent{at, area.end() - at})
		if err != nil || !visit(p) {
			return err
		}
		at = p.end()
	}
	return nil
}

// Status reports whether a range begins with zeros that no image stores, and for how many bytes that is so, or is not.
func (d *Disk) Status(offset, length int64) (same int64, isZero bool, _ error) {
	err := d.eachPiece(Extent{offset, length}, func(p piece) bool {
		if same > 0 && p.isZero() != isZero {
			return false
		}
		isZero = p.isZero()
		same += p.Length
		return true
	})
	return same, isZero, err
}

// run is pieces of one image that are fetched together.
type run struct {
	stored Extent
	pieces []piece
}

// takes reports whether a piece follows in the file. If the file has more between them than the disk, that is not only hidden clusters.
func (r *run) takes(p piece, readsHidden bool) bool {
	gap := p.stored.Offset - r.stored.end()
	hidden := p.Offset - r.pieces[len(r.pieces)-1].end()
	return gap == 0 || (readsHidden && gap > 0 && gap <= hidden)
}

// ReadAt implements io.ReaderAt, but delivers zeros beyond the end.
func (d *Disk) ReadAt(data []byte, offset int64) (int, error) {
	placeOf := func(p piece) []byte { return data[p.Offset-offset:][:p.Length] }
	type stream struct { // Writer stores compressed clusters apart from the others
		image        int
		isCompressed bool
	}
	latest := map[stream]*run{}
	var runs []*run
	err := d.eachPiece(Extent{offset, int64(len(data))}, func(p piece) bool {
		if p.isZero() {
			clear(placeOf(p))
			return true
		}
		r := latest[stream{p.image, p.isCompressed}]
		if r == nil || !r.takes(p, d.readsHidden) {
			r = &run{stored: p.stored}
			latest[stream{p.image, p.isCompressed}] = r
			runs = append(runs, r)
		}
		r.stored.Length = p.stored.end() - r.stored.Offset
		r.pieces = append(r.pieces, p)
		return true
	})
	if err != nil {
		return 0, err
	}

	var reads errgroup.Group
	for _, r := range runs {
		weight := min(1+r.stored.Length/readUnit, readsAtOnce)
		_ = d.reads.Acquire(context.Background(), weight) //nolint:errcheck // that context never ends
		reads.Go(func() error {
			defer d.reads.Release(weight)
			return d.readRun(r, placeOf)
		})
	}
	if err := reads.Wait(); err != nil {
		return 0, err
	}
	return len(data), nil
}

func (d *Disk) readRun(r *run, placeOf func(piece) []byte) error {
	var undecoded error
	err := d.fetch(r.pieces[0].image, r.stored, func(data []byte) {
		for _, p := range r.pieces {
			stored := data[p.stored.Offset-r.stored.Offset:][:p.stored.Length]
			if p.isCompressed {
				undecoded = errors.Join(undecoded, d.decompress(stored, p.skip, placeOf(p)))
			} else {
				copy(placeOf(p), stored)
			}
		}
	})
	if err != nil {
		return err
	}
	return undecoded
}

func (d *Disk) decompress(frame []byte, skip int64, data []byte) (err error) {
	decoder, isReused := d.decoders.Get().(*zstd.Decoder)
	if !isReused {
		decoder, err = newDecoder()
		if err != nil {
			return err
		}
	}
	defer d.decoders.Put(decoder)
	return decode(decoder, frame, skip, data)
}

// newDecoder returns one without goroutines, which need not be closed.
func newDecoder() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(packSize))
}

// decode fills data with a part of a compressed cluster. Anything may follow the frame.
func decode(decoder *zstd.Decoder, frame []byte, skip int64, data []byte) error {
	if err := decoder.Reset(bytes.NewReader(frame)); err != nil {
		return err
	}
	if _, err := io.CopyN(io.Discard, decoder, skip); err != nil {
		return err
	}
	_, err := io.ReadFull(decoder, data)
	return err
}
