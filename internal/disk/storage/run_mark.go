package storage

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"

	"virtlvm/internal/base/directio"
	"virtlvm/internal/base/model"
)

// The run mark is the upper half of the compatible feature bits in a qcow2 header. It is set from the start of a guest until
// its stop with an intact chain, and puts an entrusted Link in force. QEMU ignores these bits, and keeps them when a block
// pull rewrites the header. An image that somebody writes over the volume lacks the mark, or has that of another volume.
// Unlike a tag, it needs no lock on the VG.
const runMarkOffset = 80

// runMarkOf returns the run mark of a volume, which is never 0.
func runMarkOf(v model.Volume) uint32 { return crc32.ChecksumIEEE([]byte(v.ID.LV)) | 1<<31 }

// HasRunMark reports whether a header has the run mark of a volume.
func (h Header) HasRunMark(v model.Volume) bool { return h.runMark == runMarkOf(v) }

// SetRunMark marks the qcow2 image on the active device of a volume. QEMU reads the bits only as it opens the image, so
// nothing may have it open. Version 2 has no room for the mark, and remains unchanged.
func SetRunMark(ctx context.Context, device string, v model.Volume) error {
	return writeRunMark(ctx, device, runMarkOf(v))
}

// ClearRunMark undoes SetRunMark.
func ClearRunMark(ctx context.Context, device string) error { return writeRunMark(ctx, device, 0) }

func writeRunMark(ctx context.Context, device string, mark uint32) error {
	_, err := directio.Await(ctx, readTimeout, func(context.Context) (struct{}, error) {
		return struct{}{}, directio.WithBuffer(directio.Block, func(block []byte) error { return markFirstBlock(device, block, mark) })
	})
	return err
}

func markFirstBlock(device string, block []byte, mark uint32) error {
	start, err := readDirect(device, Range{Length: int64(len(block))})
	if err != nil {
		return err
	}
	copy(block, start)
	if string(block[:4]) != "QFI\xfb" {
		return ErrFormat
	}
	if block[7] != 3 || binary.BigEndian.Uint32(block[runMarkOffset:]) == mark {
		return nil
	}
	binary.BigEndian.PutUint32(block[runMarkOffset:], mark)

	f, err := directio.Open(device, os.O_RDWR)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(block, 0)
	return errors.Join(err, f.Sync(), f.Close())
}
