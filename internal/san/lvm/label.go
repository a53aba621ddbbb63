package lvm

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"time"

	"virtlvm/internal/base/directio"
)

// LabelReader returns a function that reads pe_start from the label of a physical volume below root. LVM cannot report it
// together with the volumes.
func LabelReader(root string) func(context.Context, string) (int64, error) {
	return func(ctx context.Context, device string) (int64, error) {
		return readDataStart(ctx, filepath.Join(root, device))
	}
}

func readDataStart(ctx context.Context, device string) (int64, error) {
	return directio.Await(ctx, 15*time.Second, func(context.Context) (start int64, _ error) {
		f, err := directio.Open(device, os.O_RDONLY)
		if err != nil {
			return 0, err
		}
		defer func() { _ = f.Close() }()
		err = directio.WithBuffer(directio.Block, func(b []byte) (err error) {
			if _, err = f.ReadAt(b, 0); err == nil {
				start, err = parseDataStart(b)
			}
			return err
		})
		return start, err
	})
}

// Checksum is the CRC of LVM's labels, metadata area headers and metadata.
func Checksum(data []byte) uint32 {
	const initial uint32 = 0xf597a6cf
	return ^crc32.Update(^initial, crc32.IEEETable, data)
}

// FindLabel returns the sector with a valid label among the first four of a device. The header of the PV follows the label at
// byte 32. The layout is in lvm2's label.h and format_text/layout.h.
func FindLabel(device []byte) (sector []byte, found bool) {
	const size, header = 512, 32
	le := binary.LittleEndian
	for n := uint64(0); n < 4 && len(device) >= size; n++ {
		s := device[:size]
		isLabel := string(s[:8]) == "LABELONE" && le.Uint64(s[8:]) == n && le.Uint32(s[16:]) == Checksum(s[20:])
		if isLabel && le.Uint32(s[20:]) == header && string(s[24:header]) == "LVM2 001" {
			return s, true
		}
		device = device[size:]
	}
	return nil, false
}

func parseDataStart(device []byte) (int64, error) {
	const firstArea = 72
	label, found := FindLabel(device)
	if !found {
		return 0, errors.New("no LVM label")
	}
	start := binary.LittleEndian.Uint64(label[firstArea:])
	if start == 0 || start >= 1<<62 {
		return 0, errors.New("the LVM label has no data area")
	}
	return int64(start), nil
}
