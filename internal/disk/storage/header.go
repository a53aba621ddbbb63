package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// Image formats that commands can work on, and the encryption that they can preserve.
const (
	Raw   = "raw"
	Qcow2 = "qcow2"
	LUKS  = "luks"
)

// Header is the metadata at the start of an image. It is parsed here because qemu-img needs the whole image, and
// therefore an active, locked volume; these fields can be read from the first extent alone.
type Header struct {
	Size                   int64  // virtual size in bytes; 0 for raw images
	Backing, BackingFormat string // as stored
	External               bool   // the data is in an external file
	DataFile               string // its name, if stored
	Snapshots, Bitmaps     int
	BitmapDirectory        Range `json:"-"`
	// Keys is the location of the LUKS header and its key slots; empty if the image is not encrypted.
	Keys Range
	// Options are the qemu-img creation options that differ from the defaults.
	Options []string
	// Unrecognised describes a feature that no command can be trusted to preserve.
	Unrecognised string

	runMark uint32
}

// Range is a byte range within an image.
type Range struct{ Offset, Length int64 }

// ErrFormat means that an image is not in its declared format. QEMU would not open it, so it depends on nothing.
var ErrFormat = errors.New("the image header is missing or damaged")

var errShort = errors.New("the image header extends beyond the readable area")

// OptionV2 is among the Options of a version 2 image.
const OptionV2 = "compat=0.10"

// OptionSubclusters is among the Options of an image with extended L2 entries.
const OptionSubclusters = "extended_l2=on"

// ClusterSize returns the cluster size of a qcow2 image with the given creation options.
func ClusterSize(options []string) int64 {
	cluster := int64(64 << 10)
	for _, option := range options {
		_, _ = fmt.Sscanf(option, "cluster_size=%d", &cluster) //nolint:errcheck // other options do not match
	}
	return cluster
}

// Tables returns the size of all L2 tables of a completely written image.
func (h Header) Tables() int64 {
	if slices.Contains(h.Options, OptionSubclusters) {
		return h.Size / ClusterSize(h.Options) * 16
	}
	return h.Size / ClusterSize(h.Options) * 8
}

// hasHeader reports whether ParseHeader understands a format.
func hasHeader(format string) bool {
	return format == Qcow2 || format == LUKS || format == "qcow" || format == "qed"
}

// ParseHeader parses the start of an image of a declared format. It never guesses the format.
func ParseHeader(b []byte, format string) (h Header, err error) {
	be, le := binary.BigEndian, binary.LittleEndian
	b = append(slices.Clip(b), make([]byte, max(0, 512-len(b)))...) // QEMU reads zeros beyond the end of a file
	magic := func(s string) bool { return bytes.HasPrefix(b, []byte(s)) }
	switch {
	case format == anyFormat:
		err = recognise(b)
	case format == LUKS && magic("LUKS\xba\xbe\x00\x01"): // QEMU supports LUKS1 only
		if h.Keys.Length = int64(be.Uint32(b[104:])) * 512; h.Keys.Length == 0 {
			h.Unrecognised = "a detached LUKS header"
		}
	case format == Qcow2 && (magic("QFI\xfb\x00\x00\x00\x02") || magic("QFI\xfb\x00\x00\x00\x03")):
		err = h.parseQcow2(b)
	case format == "qcow" && magic("QFI\xfb\x00\x00\x00\x01"):
		h.Backing, err = backingName(b, be.Uint64(b[8:]), be.Uint32(b[16:]))
	case format == "qed" && magic("QED\x00"):
		h.Backing, err = backingName(b, uint64(le.Uint32(b[56:])), le.Uint32(b[60:]))
	default:
		err = ErrFormat
	}
	return h, err
}

func backingName(b []byte, offset uint64, length uint32) (string, error) {
	switch {
	case offset == 0:
		return "", nil
	case offset > maxHeader || length > 4096:
		return "", ErrFormat
	case offset+uint64(length) > uint64(len(b)):
		return "", errShort
	}
	return cString(b[offset:][:length]), nil
}

func cString(b []byte) string {
	text, _, _ := bytes.Cut(b, []byte{0})
	return string(text)
}

func int63(b []byte) int64 { return int64(binary.BigEndian.Uint64(b) & (1<<63 - 1)) }

// Incompatible feature bits and header extensions, from QEMU's docs/interop/qcow2.rst.
const (
	featureCorrupt     = 1 << 1
	featureDataFile    = 1 << 2
	featureCompression = 1 << 3
	featureExtendedL2  = 1 << 4
	knownFeatures      = 1<<5 - 1

	extBackingFormat = 0xe2792aca
	extFeatureNames  = 0x6803f857
	extBitmaps       = 0x23852875
	extEncryption    = 0x0537be77
	extDataFile      = 0x44415441
)

func (h *Header) parseQcow2(b []byte) (err error) {
	be := binary.BigEndian
	clusterBits := be.Uint32(b[20:])
	if clusterBits < 9 || clusterBits > 21 {
		return ErrFormat
	}
	if h.Backing, err = backingName(b, be.Uint64(b[8:]), be.Uint32(b[16:])); err != nil {
		return err
	}
	h.Size, h.Snapshots = int63(b[24:]), int(be.Uint32(b[60:]))
	if method := be.Uint32(b[32:]); method != 0 && method != 2 {
		h.Unrecognised = "qcow2 encryption other than LUKS"
	}
	h.option(clusterBits != 16, fmt.Sprint("cluster_size=", 1<<clusterBits))
	h.option(b[7] == 2, OptionV2)
	start, end := 72, 1<<clusterBits
	if b[7] == 3 {
		start = int(be.Uint32(b[100:]))
		h.parseFeatures(b)
	}
	if h.Backing != "" {
		end = int(int63(b[8:]))
	}
	return h.parseExtensions(b, start, end)
}

func (h *Header) option(set bool, option string) {
	if set {
		h.Options = append(h.Options, option)
	}
}

func (h *Header) parseFeatures(b []byte) {
	features := binary.BigEndian.Uint64(b[72:])
	h.External = features&featureDataFile != 0
	h.runMark = binary.BigEndian.Uint32(b[runMarkOffset:])
	h.option(features&featureExtendedL2 != 0, OptionSubclusters)
	h.option(features&featureCompression != 0, "compression_type=zstd")
	h.option(b[87]&1 != 0, "lazy_refcounts=on")
	h.option(b[99] != 4, fmt.Sprint("refcount_bits=", 1<<b[99]))
	switch {
	case features&featureCorrupt != 0:
		h.Unrecognised = "a qcow2 image that is marked as corrupt"
	case features&^knownFeatures != 0:
		h.Unrecognised = fmt.Sprintf("qcow2 features %#x", features&^knownFeatures)
	}
}

func (h *Header) parseExtensions(b []byte, at, end int) error {
	for at+8 <= end {
		if at+8 > len(b) {
			return errShort
		}
		kind, length := binary.BigEndian.Uint32(b[at:]), int(binary.BigEndian.Uint32(b[at+4:]))
		at += 8
		switch {
		case kind == 0:
			return nil
		case at+length > end:
			return ErrFormat
		case at+length > len(b):
			return errShort
		}
		h.parseExtension(kind, b[at:at+length])
		at += (length + 7) &^ 7
	}
	return nil
}

func (h *Header) parseExtension(kind uint32, data []byte) {
	switch {
	case kind == extFeatureNames:
	case kind == extBackingFormat:
		h.BackingFormat = cString(data)
	case kind == extDataFile:
		h.DataFile = cString(data)
	case kind == extBitmaps && len(data) >= 4:
		h.Bitmaps = int(binary.BigEndian.Uint32(data))
		if len(data) >= 24 {
			h.BitmapDirectory = Range{int63(data[16:]), int63(data[8:])}
		}
	case kind == extEncryption && len(data) == 16:
		h.Keys = Range{int63(data), int63(data[8:])}
	default:
		h.Unrecognised = fmt.Sprintf("qcow2 header extension %#x", kind)
	}
}
