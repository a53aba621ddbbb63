package admin

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/klauspost/compress/zstd"
)

// A disk has one block under test in each MiB. It lies behind the place where a simulated guest writes by itself.
const (
	BlockSize   = 4096
	blockOffset = 64 << 10
	mib         = 1 << 20
	extent      = 4 * mib
)

// content has one character for each MiB of a disk: the letter that fills its block, '.' for zeros, or '?'.
type content string

func zeros(size int64) content { return content(strings.Repeat(".", int(size/mib))) }

func (c content) size() int64 { return int64(len(c)) * mib }

// header is the part of a qcow2 header that locates data; see docs/interop/qcow2 in QEMU.
type header struct {
	Magic, Version     uint32
	BackingOffset      int64
	BackingSize        uint32
	ClusterBits        uint32
	Size               int64
	Encryption, L1Size uint32
	L1Offset           int64
	_                  [24]byte
	Incompatible       uint64
}

const (
	qcow2Magic      = 0x514649fb
	formatExtension = "\xe2\x79\x2a\xca"
	offsetMask      = 0x00fffffffffffe00
	extendedL2      = 16
	zeroFlag        = 1
	compressedFlag  = 1 << 62
)

// image reads a layer in this process, which is much faster than qemu-img and needs no lock.
type image struct {
	Layer
	header
	io.ReaderAt
	backing Layer // according to the header
}

func (s State) open(l Layer) (image, error) {
	i := image{Layer: l, ReaderAt: s.Volumes[l.Volume]}
	if path.IsAbs(l.Volume) {
		data, _ := os.ReadFile(l.Volume) // a missing file has no header
		i.ReaderAt = bytes.NewReader(data)
	}
	if i.ReaderAt == nil {
		return i, fmt.Errorf("volume %s does not exist", l.Volume)
	}
	head := make([]byte, BlockSize)
	if l.Format != "qcow2" {
		for _, err := i.ReadAt(head[:1], 0); err == nil; _, err = i.ReadAt(head[:1], i.Size) {
			i.Size += extent
		}
		return i, nil
	}
	_, err := i.ReadAt(head, 0)
	if err == nil {
		_, err = binary.Decode(head, binary.BigEndian, &i.header)
	}
	if err != nil || i.Magic != qcow2Magic {
		return i, errors.Join(fmt.Errorf("volume %s has no qcow2 image", l.Volume), err)
	}
	if i.BackingOffset != 0 {
		i.backing = Layer{strings.TrimPrefix(string(head[i.BackingOffset:][:i.BackingSize]), "/dev/"), "raw"}
		if _, ext, found := bytes.Cut(head, []byte(formatExtension)); found {
			i.backing.Format = string(ext[4:][:binary.BigEndian.Uint32(ext)])
		}
	}
	return i, nil
}

// block reads the block at a virtual offset, and reports whether this layer determines it.
func (i image) block(offset int64, into []byte) (found bool, err error) {
	if offset >= i.Size {
		return true, nil
	}
	if i.Format == "qcow2" {
		words := int64(1) // of an L2 entry
		if i.Incompatible&extendedL2 != 0 {
			words = 2
		}
		cluster, perTable := offset>>i.ClusterBits, int64(1)<<(i.ClusterBits-3)/words
		entry := uint64(i.L1Offset)
		for level, index := range []int64{cluster / perTable, cluster % perTable * words} {
			var word [16]byte
			if _, err := i.ReadAt(word[:], int64(entry&offsetMask)+8*index); err != nil {
				return false, err
			}
			subcluster := binary.BigEndian.Uint64(word[8:]) >> (offset >> (i.ClusterBits - 5) % 32)
			switch entry = binary.BigEndian.Uint64(word[:]); {
			case entry&compressedFlag != 0:
				return true, i.decompress(entry, offset, into)
			case level == 1 && words == 2 && subcluster&1 == 0:
				return subcluster>>32&1 != 0, nil
			case entry&zeroFlag != 0:
				return true, nil
			case entry&offsetMask == 0:
				return false, nil
			}
		}
		offset = int64(entry&offsetMask) + offset%(1<<i.ClusterBits)
	}
	_, err = i.ReadAt(into, offset)
	return true, err
}

// decompress reads the block at a virtual offset from the compressed cluster of an L2 entry. Backups use only zstd.
func (i image) decompress(entry uint64, offset int64, into []byte) error {
	offsetBits := 62 - (i.ClusterBits - 8)
	start := int64(entry & (1<<offsetBits - 1))
	clusterSize := int64(1) << i.ClusterBits
	cluster, err := zstd.NewReader(io.NewSectionReader(i, start, 2*clusterSize), zstd.WithDecoderConcurrency(1))
	if err != nil {
		return err
	}
	defer cluster.Close()
	if _, err := io.CopyN(io.Discard, cluster, offset%clusterSize); err != nil {
		return err
	}
	_, err = io.ReadFull(cluster, into)
	return err
}

// images opens a disk as libvirt does: by its XML, and where that ends by the headers.
func (s State) images(d Disk) (all []image, err error) {
	const maxDepth = 200
	for layers := slices.Clone(d.Layers); len(all) < min(len(layers), maxDepth); {
		i, err := s.open(layers[len(all)])
		if err != nil {
			return nil, err
		}
		if all = append(all, i); len(all) == len(layers) && !d.Closed && i.backing.Volume != "" {
			layers = append(layers, i.backing)
		}
	}
	return all, nil
}

// Chain returns all layers of a disk, top first.
func (s State) Chain(d Disk) (layers []Layer, err error) {
	all, err := s.images(d)
	for _, i := range all {
		layers = append(layers, i.Layer)
	}
	return layers, err
}

// Size returns the virtual size of a layer.
func (s State) Size(l Layer) (int64, error) {
	i, err := s.open(l)
	return i.Size, err
}

func (s State) read(d Disk) (content, error) {
	all, err := s.images(d)
	if err != nil {
		return "", err
	}
	c := []byte(zeros(all[0].Size))
	for n := range c {
		block := make([]byte, BlockSize)
		for _, i := range all {
			if found, err := i.block(int64(n)*mib+blockOffset, block); err != nil {
				return "", fmt.Errorf("cannot read %s: %w", i.Volume, err)
			} else if found {
				break
			}
		}
		if bytes.Count(block, block[:1]) != BlockSize {
			c[n] = '?'
		} else if block[0] != 0 {
			c[n] = block[0]
		}
	}
	return content(c), nil
}
