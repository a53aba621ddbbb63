package storage

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
)

// Relink names the image of a link in the header of a qcow2 image on an active device that nothing has open. It needs no
// passphrase, and is idempotent.
func Relink(ctx context.Context, path string, link Link) error {
	return rewriteHeader(ctx, path, func(start []byte) error { return setLink(start, link) })
}

// setLink rebuilds the header extensions and the backing name. It omits the optional table of feature names, so that a
// usual header fits into one sector, which is written atomically. QEMU adds the table again.
func setLink(start []byte, link Link) error {
	const longestName = 1023
	be := binary.BigEndian
	h, err := ParseHeader(start, Qcow2) // also checks the lengths of the extensions
	if err != nil || h.Backing == link.Path {
		return err
	}
	cluster := min(1<<be.Uint32(start[20:]), len(start))
	at := 72
	if start[7] == 3 {
		at = int(be.Uint32(start[100:]))
	}
	end := cluster
	if h.Backing != "" {
		end = min(end, int(int63(start[8:])))
	}
	if at > end {
		return ErrFormat
	}
	header := bytes.Clone(start[:at])
	for at+8 <= end && be.Uint32(start[at:]) != 0 {
		kind := be.Uint32(start[at:])
		length := int(be.Uint32(start[at+4:]))
		if kind != extBackingFormat && kind != extFeatureNames {
			header = appendExtension(header, kind, start[at+8:][:length])
		}
		at += 8 + (length+7)&^7
	}
	header = appendExtension(header, extBackingFormat, []byte(link.Format))
	header = appendExtension(header, 0, nil)
	if len(link.Path) > longestName || len(header)+len(link.Path) > cluster {
		return fmt.Errorf("the backing image name %q does not fit into the qcow2 header", link.Path)
	}
	be.PutUint64(header[8:], uint64(len(header)))
	be.PutUint32(header[16:], uint32(len(link.Path))) //nolint:gosec // at most longestName
	copy(start, append(header, link.Path...))
	return nil
}

func appendExtension(header []byte, kind uint32, data []byte) []byte {
	header = binary.BigEndian.AppendUint32(header, kind)
	header = binary.BigEndian.AppendUint32(header, uint32(len(data))) //nolint:gosec // less than a cluster
	header = append(header, data...)
	return append(header, make([]byte, -len(data)&7)...)
}
