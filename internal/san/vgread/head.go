package vgread

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"virtlvm/internal/san/lvm"
)

// The layout of a PV, which is little endian; see format_text/layout.h in lvm2.
const (
	sector      = 512
	headLength  = 8192 // includes the label and, in the usual layout, the header of the first metadata area
	areaMagic   = " LVM2 x[5A%r0N*>"
	flagIgnored = 1 // RAW_LOCN_IGNORED
	maxAreas    = 2 // of one PV
	maxOffset   = 1 << 60
)

// maxText is twenty times the metadata of 10,000 volumes, in bytes.
const maxText = 128 << 20

// errUnsettled is in the chain of an error that a commit in progress can cause.
var errUnsettled = errors.New("the metadata areas are inconsistent")

// span is a range of bytes.
type span struct{ Offset, Size uint64 }

// slot locates a text in the ring of an area. Its offset counts from the start of the area, and is 0 if there is no text.
type slot struct {
	Offset, Size    uint64
	Checksum, Flags uint32
}

// areaHeader is the first sector of a metadata area, up to the slot of the committed text.
type areaHeader struct {
	Checksum  uint32
	Magic     [16]byte
	Version   uint32
	Area      span
	Committed slot
}

// area is a metadata area that LVM does not ignore.
type area struct {
	device string
	span
	text slot
}

// head is what the label and the headers of a device say.
type head struct {
	pv    string // UUID without dashes; "" if there is no label
	areas []area
	err   error // why the rest is unknown
}

// parseLabel returns the UUID and the metadata areas of a PV, or nothing if the start of a device has no valid label.
func parseLabel(start []byte) (pv string, areas []span, _ error) {
	const atUUID, atSize, atLists = 32, 64, 72
	label, found := lvm.FindLabel(start)
	if !found {
		return "", nil, nil
	}
	// The lists of the data areas and of the metadata areas each end with the offset 0.
	var endedLists int
	for rest := label[atLists:]; len(rest) >= 16 && len(areas) <= maxAreas; rest = rest[16:] {
		entry := span{binary.LittleEndian.Uint64(rest), binary.LittleEndian.Uint64(rest[8:])}
		switch {
		case entry.Offset == 0 && endedLists == 1:
			return string(label[atUUID:atSize]), areas, nil
		case entry.Offset == 0:
			endedLists++
		case entry.Offset > maxOffset || entry.Size > maxOffset:
			return "", nil, errors.New("the label names an impossible area")
		case endedLists == 1:
			areas = append(areas, entry)
		}
	}
	return "", nil, errors.New("the label names too many areas")
}

// parseHeader returns the committed slot in the first sector of an area.
func parseHeader(data []byte, expected span) (slot, error) {
	var header areaHeader
	if _, err := binary.Decode(data, binary.LittleEndian, &header); err != nil {
		return slot{}, err
	}
	if header.Checksum != lvm.Checksum(data[4:]) {
		return slot{}, fmt.Errorf("%w: a header has a wrong checksum", errUnsettled)
	}
	if string(header.Magic[:]) != areaMagic || header.Version != 1 || header.Area != expected {
		return slot{}, errors.New("a metadata area has an unknown header")
	}
	text := header.Committed
	if text.Flags&^flagIgnored != 0 {
		return slot{}, errors.New("a metadata area has an unknown flag")
	}
	if text.Flags == flagIgnored || text.Offset == 0 {
		return slot{Flags: text.Flags}, nil
	}
	startsInRing := text.Offset >= sector && text.Offset < expected.Size
	if !startsInRing || text.Size == 0 || text.Size > min(expected.Size-sector, maxText) {
		return slot{}, errors.New("the metadata does not fit its area, or is too large")
	}
	return text, nil
}

// readHead takes one read in the usual layout.
func (r *Reader) readHead(ctx context.Context, device string) head {
	start, err := r.read(ctx, device, 0, headLength)
	if err != nil {
		return head{err: err}
	}
	pv, spans, err := parseLabel(start)
	if err != nil {
		return head{err: err}
	}
	h := head{pv: pv}
	for _, place := range spans {
		var header []byte
		if place.Offset+sector <= headLength {
			header = start[place.Offset:][:sector]
		} else if header, err = r.read(ctx, device, signed(place.Offset), sector); err != nil {
			return head{err: err}
		}
		text, err := parseHeader(header, place)
		if err != nil {
			return head{err: err}
		}
		if text.Flags != flagIgnored {
			h.areas = append(h.areas, area{device, place, text})
		}
	}
	return h
}

// String changes with everything that was read.
func (h head) String() string { return fmt.Sprintf("%q %v %v", h.pv, h.areas, h.err) }

// heads has the head of each member of a VG.
type heads struct {
	members []member
	found   []head
}

// readHeads fails only for an interruption. Other errors are part of the result.
func (r *Reader) readHeads(ctx context.Context, members []member) (heads, error) {
	all := heads{members: members}
	for _, m := range members {
		if m.device == "" {
			all.found = append(all.found, head{err: errors.New("it is missing, or is a logical volume")})
			continue
		}
		h := r.readHead(ctx, m.device)
		if isInterruption(ctx, h.err) {
			return heads{}, h.err
		}
		all.found = append(all.found, h)
	}
	return all, nil
}

// version is a digest of the members and their heads, whether or not those agree.
func (all heads) version(vg string) Version {
	var state strings.Builder
	for i, h := range all.found {
		fmt.Fprintf(&state, "%q %q %s\n", all.members[i].pv, all.members[i].device, h)
	}
	digest := sha256.Sum256([]byte(vg + "\n" + state.String()))
	return Version(fmt.Sprintf("%x", digest[:16]))
}

// agreed returns the areas of a VG if each member is the expected PV, and all areas name the same text.
func (all heads) agreed() (areas []area, _ error) {
	for i, h := range all.found {
		if h.err != nil {
			return nil, fmt.Errorf("cannot read PV %s: %w", all.members[i].pv, h.err)
		}
		if h.pv != all.members[i].pv {
			return nil, fmt.Errorf("%s is no longer PV %s", all.members[i].device, all.members[i].pv)
		}
		areas = append(areas, h.areas...)
	}
	if len(areas) == 0 {
		return nil, errors.New("no metadata area is known")
	}
	for _, a := range areas {
		if a.text.Offset == 0 {
			return nil, fmt.Errorf("%s has no metadata", a.device)
		}
		if a.text.Size != areas[0].text.Size || a.text.Checksum != areas[0].text.Checksum {
			return nil, fmt.Errorf("%w: %s differs", errUnsettled, a.device)
		}
	}
	return areas, nil
}

// readText reads the committed text of an area. At the end of the ring, it continues behind the header.
func (r *Reader) readText(ctx context.Context, a area) (string, error) {
	beforeEnd := min(a.text.Size, a.Size-a.text.Offset)
	data, err := r.read(ctx, a.device, signed(a.Offset+a.text.Offset), signed(beforeEnd))
	if err != nil {
		return "", err
	}
	if beforeEnd < a.text.Size {
		rest, err := r.read(ctx, a.device, signed(a.Offset+sector), signed(a.text.Size-beforeEnd))
		if err != nil {
			return "", err
		}
		data = append(data[:beforeEnd:beforeEnd], rest...)
	}
	if lvm.Checksum(data) != a.text.Checksum { // later commits may have overwritten it
		return "", fmt.Errorf("%w: the text on %s has a wrong checksum", errUnsettled, a.device)
	}
	return string(data), nil
}

// free returns by how many bytes the text can grow, as read_metadata_location_summary in lvm2 computes it.
func (a area) free() int64 {
	largest := (signed(a.Size)-sector)/2 - sector
	return max(0, largest-signed(a.text.Size)) / sector * sector
}

func signed(n uint64) int64 { return int64(n) } //nolint:gosec // the parsers have checked it against maxOffset
