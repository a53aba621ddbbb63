package storage

import (
	"encoding/binary"
	"os"
	"slices"
	"syscall"
)

// IsEmptyOverlay reports whether a path is known to be a qcow2 file that has a backing image and no data of its own.
func IsEmptyOverlay(path string) bool {
	const (
		firstCluster = 64 << 10
		maxEntries   = 4 << 20 // QEMU's limit for the L1 table
		entrySize    = 8
	)
	file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer file.Close()
	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
		return false
	}

	start := make([]byte, firstCluster)
	if _, err := file.ReadAt(start, 0); err != nil {
		return false
	}
	header, err := ParseHeader(start, Qcow2)
	if err != nil || header.Backing == "" || header.External {
		return false
	}

	entries := binary.BigEndian.Uint32(start[36:])
	offset := int64(binary.BigEndian.Uint64(start[40:])) //nolint:gosec // ReadAt refuses a negative one
	if entries > maxEntries {
		return false
	}
	table := make([]byte, entries*entrySize)
	_, err = file.ReadAt(table, offset)
	return err == nil && !slices.ContainsFunc(table, func(b byte) bool { return b != 0 })
}
