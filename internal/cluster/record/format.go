package record

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"slices"
)

// The format is described in docs/development/formats.md.
const (
	magic     = "VIRTLVMR"
	version   = 1
	block     = 4096
	dataStart = 2 * block
	// maxContent limits the total size of the sections before compression.
	maxContent = 1 << 30
)

var (
	errBlank   = errors.New("it has no header")
	errDamaged = errors.New("its checksum does not match")
	errNewer   = errors.New("it was written by a newer version of virtlvm")
)

// header is stored in each of the first two blocks, which end with their CRC-32.
type header struct {
	Magic   [8]byte
	Volume  [40]byte // LV UUID: a new volume can contain the headers of a deleted one
	Version uint64

	Generation     uint64
	Offset, Length int64 // of the payload
	Sum            [sha256.Size]byte
	Guest          [256]byte // name
}

func newHeader(volume string) header {
	h := header{Magic: [8]byte([]byte(magic)), Version: version, Offset: dataStart}
	copy(h.Volume[:], volume)
	return h
}

func (h header) guest() string { return string(bytes.TrimRight(h.Guest[:], "\x00")) }

func (h header) end() int64 { return roundUp(h.Offset+h.Length, block) }

// next returns the header of the following generation, whose payload does not overlap the current one.
func (h header) next(guest string, payload []byte) header {
	n := h
	n.Generation++
	n.Offset, n.Length, n.Sum = dataStart, int64(len(payload)), sha256.Sum256(payload)
	if n.end() > h.Offset {
		n.Offset = h.end()
	}
	clear(n.Guest[:])
	copy(n.Guest[:], guest)
	return n
}

func (h header) encode() []byte {
	b := make([]byte, block-crc32.Size)
	_, _ = binary.Encode(b, binary.BigEndian, h) //nolint:errcheck // the size is fixed
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

func decodeHeader(b []byte, volume string) (h header, valid bool) {
	body, sum := b[:block-crc32.Size], b[block-crc32.Size:]
	_, err := binary.Decode(body, binary.BigEndian, &h)
	want := newHeader(volume)
	return h, err == nil && h.Magic == want.Magic && h.Volume == want.Volume && crc32.ChecksumIEEE(body) == binary.BigEndian.Uint32(sum)
}

// readHeader returns the newest valid header and its block number. With errBlank it returns generation 0.
func readHeader(r io.ReaderAt, volume string) (newest header, slot int64, err error) {
	b := make([]byte, dataStart)
	if _, err := r.ReadAt(b, 0); err != nil {
		return newest, 0, err
	}
	newest = newHeader(volume)
	for i := range int64(2) {
		switch h, valid := decodeHeader(b[i*block:][:block], volume); {
		case !valid:
		case h.Version != version:
			return newest, 0, errNewer
		case h.Generation > newest.Generation:
			newest, slot = h, i
		}
	}
	switch {
	case newest.Generation > 0:
		return newest, slot, nil
	case bytes.Equal(b[:block], make([]byte, block)): // lvcreate zeroes only the first block
		return newest, 0, errBlank
	}
	return newest, 0, errDamaged
}

// commit writes a generation to a synchronous device. The header in slot is replaced last, because it may be the only
// one that describes the current payload. Both headers end up equal, so that damage to one loses nothing.
func commit(w io.WriterAt, h header, payload []byte, slot int64) error {
	if _, err := w.WriteAt(payload, h.Offset); err != nil {
		return err
	}
	if _, err := w.WriteAt(h.encode(), (1-slot)*block); err != nil {
		return err
	}
	_, err := w.WriteAt(h.encode(), slot*block)
	return err
}

func pack(sections map[string][]byte) ([]byte, error) {
	if len(sections) == 0 {
		return nil, nil
	}
	var b bytes.Buffer
	archive, total := zip.NewWriter(&b), 0
	for _, name := range slices.Sorted(maps.Keys(sections)) {
		if total += len(sections[name]); total > maxContent {
			return nil, fmt.Errorf("its content exceeds %d MiB", maxContent>>20)
		}
		w, err := archive.Create(name)
		if err == nil {
			_, err = w.Write(sections[name])
		}
		if err != nil {
			return nil, fmt.Errorf("section %q: %w", name, err)
		}
	}
	err := archive.Close()
	return b.Bytes(), err
}

func readSections(r io.ReaderAt, h header) (map[string][]byte, error) {
	sections := map[string][]byte{}
	if h.Length == 0 {
		return sections, nil
	}
	if h.Offset < dataStart || h.Length < 0 || h.Length > 2*maxContent {
		return nil, errDamaged
	}
	payload := make([]byte, h.Length)
	if _, err := r.ReadAt(payload, h.Offset); err != nil {
		return nil, err
	}
	archive, err := zip.NewReader(bytes.NewReader(payload), h.Length)
	if err != nil || sha256.Sum256(payload) != h.Sum {
		return nil, errDamaged
	}
	for _, file := range archive.File {
		content, err := file.Open()
		if err == nil {
			sections[file.Name], err = io.ReadAll(content)
		}
		if err != nil {
			return nil, fmt.Errorf("section %q: %w", file.Name, err)
		}
	}
	return sections, nil
}

func roundUp(n, unit int64) int64 { return (n + unit - 1) / unit * unit }
