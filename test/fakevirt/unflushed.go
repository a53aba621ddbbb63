package fakevirt

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"libvirt.org/go/libvirtxml"
)

// pulledImage identifies the top image of a block pull in one QEMU.
type pulledImage struct {
	guest, path string
	pid         int
}

// unflushed is what remains of an image on the storage if QEMU dies after a block pull: the new header with the old tables.
type unflushed struct {
	file   string
	tables map[int64][]byte // by offset
	// written is the time of the pull. The tools that stand for a guest's later writes flush the image.
	written time.Time
}

// pullUnflushed runs copyData, and remembers the tables that it replaces.
func (h *Host) pullUnflushed(s *status, path string, copyData func()) error {
	file, err := filepath.EvalSymlinks(h.o.Root + path)
	if err != nil {
		return err
	}
	tables, err := readTables(file)
	if err != nil {
		return err
	}
	copyData()
	info, err := os.Stat(file)
	if err != nil {
		return err
	}
	h.unflushed.Store(pulledImage{s.Domain.Name, path, s.PID}, unflushed{file, tables, info.ModTime()})
	return nil
}

// readTables returns the mapping and refcount tables of a qcow2 image, and none for any other.
func readTables(file string) (tables map[int64][]byte, failed error) {
	const offsetMask = 1<<56 - 512
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	read := func(offset int64, length int) []byte {
		b := make([]byte, length)
		if _, err := f.ReadAt(b, offset); !errors.Is(err, io.EOF) {
			failed = errors.Join(failed, err)
		}
		return b
	}
	position := func(b []byte) int64 { return int64(binary.BigEndian.Uint64(b) & offsetMask) }
	header := read(0, 64)
	if string(header[:4]) != "QFI\xfb" {
		return nil, errors.Join(failed, f.Close())
	}
	cluster := 1 << header[23]
	tables = map[int64][]byte{}
	for start, length := range map[int64]int{
		position(header[40:]): 8 * int(binary.BigEndian.Uint32(header[36:])),
		position(header[48:]): cluster * int(binary.BigEndian.Uint32(header[56:])),
	} {
		tables[start] = read(start, length)
		for entry := range slices.Chunk(tables[start], 8) {
			if offset := position(entry); offset != 0 {
				tables[offset] = read(offset, cluster)
			}
		}
	}
	return tables, errors.Join(failed, f.Close())
}

// FlushDisks makes the block pulls of a running guest durable.
func (h *Host) FlushDisks(ctx context.Context, name string) error {
	return failed("", h.withGuest(ctx, name, func() error {
		if _, err := h.running(ctx, name); err != nil {
			return err
		}
		for key := range h.unflushed.Range {
			if key.(pulledImage).guest == name {
				h.unflushed.Delete(key)
			}
		}
		return nil
	}))
}

// LoseUnflushed discards the tables of the unflushed block pulls of a guest, or of all guests if name is empty. Call it before
// the status files disappear: a proper stop, a migration and a snapshot have flushed the image.
func (h *Host) LoseUnflushed(name string) (failed error) {
	for key, value := range h.unflushed.Range {
		image := key.(pulledImage)
		if name != "" && image.guest != name {
			continue
		}
		h.unflushed.Delete(key)
		s, found, err := h.readStatus(image.guest)
		isTop := func(d libvirtxml.DomainDisk) bool { return d.Source != nil && Path(d.Source) == image.path }
		if found && s.PID == image.pid && slices.ContainsFunc(disksOf(s.Domain), isTop) {
			err = value.(unflushed).lose()
		}
		failed = errors.Join(failed, err)
	}
	return failed
}

func (u unflushed) lose() (failed error) {
	if info, err := os.Stat(u.file); err != nil || !info.ModTime().Equal(u.written) {
		return err
	}
	f, err := os.OpenFile(u.file, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	for offset, table := range u.tables {
		_, err := f.WriteAt(table, offset)
		failed = errors.Join(failed, err)
	}
	return errors.Join(failed, f.Close())
}
