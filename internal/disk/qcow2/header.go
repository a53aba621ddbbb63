package qcow2

import (
	"encoding/binary"
	"math/bits"
	"slices"
)

// Types of header extensions.
const (
	extensionEnd           = 0
	extensionBackingFormat = 0xe2792aca
	extensionCryptoHeader  = 0x0537be77
)

// header is the start of an image. Its fields come first, then withLength, then the extensions, and last finish.
type header []byte

//nolint:gosec // the values fit their fields
func newHeader(size, cluster int64) header {
	const length = 104
	h := make(header, length)
	copy(h, magic)
	binary.BigEndian.PutUint32(h[20:], uint32(bits.TrailingZeros64(uint64(cluster))))
	binary.BigEndian.PutUint64(h[24:], uint64(size))
	binary.BigEndian.PutUint32(h[96:], 4) // 16 bits per reference count
	return h
}

//nolint:gosec // the values fit their fields
func (h header) setTables(l1Entries, l1Offset, refcountOffset, refcountClusters int64) {
	binary.BigEndian.PutUint32(h[36:], uint32(l1Entries))
	binary.BigEndian.PutUint64(h[40:], uint64(l1Offset))
	binary.BigEndian.PutUint64(h[48:], uint64(refcountOffset))
	binary.BigEndian.PutUint32(h[56:], uint32(refcountClusters))
}

// withLength ends the fields.
func (h header) withLength() header {
	binary.BigEndian.PutUint32(h[100:], uint32(len(h))) //nolint:gosec // a few bytes
	return h
}

func (h header) withExtension(kind uint32, data []byte) header {
	h = binary.BigEndian.AppendUint32(h, kind)
	h = binary.BigEndian.AppendUint32(h, uint32(len(data))) //nolint:gosec // a few bytes
	return slices.Concat(h, data, make([]byte, -len(data)&7))
}

// withBackingFormat adds nothing for an empty format.
func (h header) withBackingFormat(format string) header {
	if format == "" {
		return h
	}
	return h.withExtension(extensionBackingFormat, []byte(format))
}

// finish ends the extensions, and appends the name of the backing image, if any.
func (h header) finish(backing string) []byte {
	h = h.withExtension(extensionEnd, nil)
	if backing != "" {
		binary.BigEndian.PutUint64(h[8:], uint64(len(h)))
		binary.BigEndian.PutUint32(h[16:], uint32(len(backing))) //nolint:gosec // a path
	}
	return append(h, backing...)
}
