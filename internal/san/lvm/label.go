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

// parseDataStart finds the label in the first four sectors. The layout is in lvm2's label.h and format_text/layout.h.
func parseDataStart(b []byte) (int64, error) {
	const sector, initialCRC, header, firstArea = 512, 0xf597a6cf, 32, 72
	le := binary.LittleEndian
	for n := range uint64(4) {
		s := b[n*sector:][:sector]
		valid := string(s[:8]) == "LABELONE" && le.Uint64(s[8:]) == n && le.Uint32(s[20:]) == header && string(s[24:header]) == "LVM2 001" &&
			le.Uint32(s[16:]) == ^crc32.Update(^uint32(initialCRC), crc32.IEEETable, s[20:])
		if start := le.Uint64(s[firstArea:]); valid && start > 0 && start < 1<<62 {
			return int64(start), nil
		}
	}
	return 0, errors.New("no LVM label")
}
