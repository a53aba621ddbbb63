package storage

import (
	"context"
	"errors"
	"os"

	"virtlvm/internal/base/directio"
)

// The run mark is the highest of the compatible feature bits in a qcow2 header. It is set from the start of a guest until
// its stop with an intact chain, and puts an entrusted Link in force. QEMU ignores the bit, and keeps it when a block pull
// rewrites the header; an image that somebody writes over the volume lacks it. Unlike a tag, it needs no lock on the VG.
const (
	runMarkByte = 80
	runMarkBit  = 0x80
)

// SetRunMark sets or clears the run mark of a qcow2 image on an active device. QEMU reads the bit only as it opens the
// image, so nothing may have it open. Version 2 has no room for the mark, and remains unchanged.
func SetRunMark(ctx context.Context, path string, set bool) error {
	_, err := directio.Await(ctx, readTimeout, func(context.Context) (struct{}, error) {
		return struct{}{}, directio.WithBuffer(directio.Block, func(block []byte) error { return setRunMark(path, block, set) })
	})
	return err
}

func setRunMark(path string, block []byte, set bool) error {
	start, err := readDirect(path, Range{Length: int64(len(block))})
	if err != nil {
		return err
	}
	copy(block, start)
	if string(block[:4]) != "QFI\xfb" {
		return ErrFormat
	}
	isSet := block[runMarkByte]&runMarkBit != 0
	if block[7] != 3 || isSet == set {
		return nil
	}
	block[runMarkByte] ^= runMarkBit

	f, err := directio.Open(path, os.O_RDWR)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(block, 0)
	return errors.Join(err, f.Sync(), f.Close())
}
