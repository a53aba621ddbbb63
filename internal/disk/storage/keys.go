package storage

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
)

// maxKeys bounds the size of a LUKS header that is copied.
const maxKeys = 64 << 20

// CopyKeys copies the LUKS header of one image into a new, empty image of the same format (Qcow2 or LUKS). The new
// image then opens with every passphrase of the original, and virtlvm has needed none of them.
func CopyKeys(ctx context.Context, from, to, format string) error {
	return CopyKeysAs(ctx, from, format, to, format)
}

// CopyKeysAs is CopyKeys for images that may differ in format: LUKS to Qcow2 is supported as well.
func CopyKeysAs(ctx context.Context, from, fromFormat, to, format string) error {
	src, err := ReadHeader(ctx, from, fromFormat)
	dst := src
	if err == nil && format == Qcow2 {
		dst, err = ReadHeader(ctx, to, format)
	}
	if err != nil {
		return err
	}
	if fromFormat != format { // cryptsetup pads the key slots, which are no larger than QEMU's, to align the data
		src.Keys.Length = min(src.Keys.Length, dst.Keys.Length)
	}
	if src.Keys.Length == 0 || src.Keys.Length > min(dst.Keys.Length, maxKeys) {
		return fmt.Errorf("its LUKS header has the unsupported size of %d bytes", src.Keys.Length)
	}
	keys, err := Read(ctx, from, src.Keys)
	if err != nil {
		return err
	}
	if !bytes.HasPrefix(keys, []byte("LUKS")) {
		return ErrFormat
	}
	ClearUnusedSlots(keys)
	f, err := os.OpenFile(to, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	// qemu-img does not write unused key slots, so a file may end before its header does.
	_, err = f.WriteAt(append(keys, make([]byte, int(src.Keys.Length)-len(keys))...), dst.Keys.Offset)
	return errors.Join(err, f.Sync(), f.Close())
}

// ClearUnusedSlots zeroes all of a LUKS1 header but its fields and its active keys. qemu-img never writes the rest, so on a
// volume that can contain the data of deleted volumes. The layout is in the LUKS1 On-Disk Format Specification.
func ClearUnusedSlots(keys []byte) {
	const (
		fields, firstSlot, slotSize = 592, 208, 48
		sector, active              = 512, 0x00ac71f3
	)
	if len(keys) < fields || !bytes.HasPrefix(keys, []byte("LUKS\xba\xbe\x00\x01")) {
		return
	}
	number := func(at int) int64 { return int64(binary.BigEndian.Uint32(keys[at:])) }

	keep := []Range{{Length: fields}}
	for slot := firstSlot; slot < fields; slot += slotSize {
		if number(slot) != active {
			continue
		}
		keySize, start, stripes := min(number(108), maxKeys), number(slot+40), number(slot+44)
		sectors := (keySize*stripes + sector - 1) / sector
		keep = append(keep, Range{start * sector, sectors * sector})
	}
	KeepOnly(keys, 0, joined(keep))
}
