package qcow2

import (
	"bytes"
	"errors"
	"maps"
	"slices"

	"github.com/klauspost/compress/zstd"
)

// Merge writes a compressed image with what the first images of a chain store, and returns Writer.Stored. The chain is complete,
// newest first, and no image in it is larger than the one above. Compressed clusters are copied as they are.
func Merge(out Output, chain []*Image, images int, backing string, progress func(fraction float64)) (stored int64, _ error) {
	if slices.ContainsFunc(chain, func(im *Image) bool { return im.encrypted }) {
		return 0, errors.New("an encrypted image cannot be compressed")
	}
	decoder, err := newDecoder()
	if err != nil {
		return 0, err
	}
	defer decoder.Close()
	m := merger{
		out:     NewWriter(out, Spec{Size: chain[0].size, Backing: backing, Compressed: true}),
		decoder: decoder,
		frame:   make([]byte, 2*DefaultCluster),
		cluster: make([]byte, DefaultCluster),
	}
	for start := int64(0); start < chain[0].size; start += m.out.span() {
		if err := m.copyTable(chain, images, start); err != nil {
			return 0, err
		}
		progress(float64(start) / float64(chain[0].size))
	}
	return m.out.Stored(), m.out.Close()
}

type merger struct {
	out            *Writer
	decoder        *zstd.Decoder
	frame, cluster []byte
}

// copyTable copies the clusters that one table of the new image maps.
func (m merger) copyTable(chain []*Image, images int, start int64) error {
	newest := map[int64]int{} // the first image that stores any part of each cluster
	for i, im := range slices.Backward(chain[:images]) {
		err := im.each(Extent{start, m.out.span()}, func(virtual, _ int64) error {
			newest[virtual-virtual%DefaultCluster] = i
			return nil
		})
		if err != nil {
			return err
		}
	}
	for _, virtual := range slices.Sorted(maps.Keys(newest)) {
		if err := m.copyCluster(chain[newest[virtual]:], virtual); err != nil {
			return err
		}
	}
	return nil
}

func (m merger) copyCluster(chain []*Image, virtual int64) error {
	im := chain[0]
	entry, err := im.entry(virtual)
	if err != nil {
		return err
	}
	if im.cluster == DefaultCluster && entry&compressed != 0 {
		frame, err := m.readFrame(im, entry)
		if err != nil {
			return err
		}
		m.out.pack(virtual, frame)
		return m.out.err
	}

	if err := m.read(chain, virtual, m.cluster); err != nil {
		return err
	}
	if bytes.Count(m.cluster, []byte{0}) == len(m.cluster) {
		return m.out.Zero(virtual, DefaultCluster)
	}
	return m.out.Data(virtual, m.cluster)
}

func (m merger) readFrame(im *Image, entry int64) ([]byte, error) {
	if !im.zstd {
		return nil, errUnsupported
	}
	at := im.place(entry)
	_, err := im.file.ReadAt(m.frame[:at.Length], at.Offset)
	return m.frame[:at.Length], err
}

// read fills data, whose length is a power of two that divides the offset, with the content of a chain.
func (m merger) read(chain []*Image, virtual int64, data []byte) error {
	if len(chain) == 0 {
		clear(data)
		return nil
	}
	for part := range slices.Chunk(data, int(chain[0].cluster)) {
		if err := m.readInCluster(chain, virtual, part); err != nil {
			return err
		}
		within := min(max(chain[0].size-virtual, 0), int64(len(part)))
		clear(part[within:])
		virtual += int64(len(part))
	}
	return nil
}

func (m merger) readInCluster(chain []*Image, virtual int64, data []byte) error {
	im := chain[0]
	entry, err := im.entry(virtual)
	if err != nil {
		return err
	}
	switch {
	case entry == 0:
		return m.read(chain[1:], virtual, data)
	case entry&compressed != 0:
		return m.decompress(im, entry, virtual%im.cluster, data)
	case entry&readsZero != 0:
		clear(data)
		return nil
	}
	_, err = im.file.ReadAt(data, im.place(entry).Offset+virtual%im.cluster)
	return err
}

func (m merger) decompress(im *Image, entry, skip int64, data []byte) error {
	frame, err := m.readFrame(im, entry)
	if err != nil {
		return err
	}
	return decode(m.decoder, frame, skip, data)
}
