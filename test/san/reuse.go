package san

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// LVM clears neither the extents that it frees nor those that it allocates. The fake has no extents, so one sparse file for
// each VG stands for its free space: what is freed is laid over the start of that file, and all new space begins with its content.

// reusedSize is the size of that file, in bytes. It bounds the cost of a simulated allocation.
const reusedSize = 32 << 20

func (s *SAN) freeSpacePath(vg *vgState) string { return filepath.Join(s.dir, "luns", vg.Name, "free") }

// release passes the data of an LV from an offset on to the free space.
func (s *SAN) release(vg *vgState, lv *lvState, from int64) error {
	return copyData(s.dataPath(vg, lv), from, s.freeSpacePath(vg), 0, reusedSize)
}

// reuse gives an LV the data of the free space from an offset on. A thin pool zeroes what it provisions.
func (s *SAN) reuse(vg *vgState, lv *lvState, from int64) error {
	if lv.Seg == "thin" || lv.isSnapshot() {
		return nil
	}
	return copyData(s.freeSpacePath(vg), 0, s.dataPath(vg, lv), from, lv.Size-int64(len(s.OldData))-from)
}

// resizeData gives an LV a new size.
func (s *SAN) resizeData(vg *vgState, lv *lvState, size int64) error {
	old := lv.Size
	if err := s.release(vg, lv, size); err != nil {
		return err
	}
	lv.Size = size
	vg.commit()
	if err := s.makeData(vg, lv); err != nil {
		return err
	}
	return s.reuse(vg, lv, old)
}

// copyData copies up to length bytes between two files, and skips the holes of the source.
func copyData(source string, from int64, target string, to, length int64) (err error) {
	in, err := os.Open(source)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(target, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()

	for at, end := from, from+length; at < end; {
		start, err := in.Seek(at, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) || start >= end {
			return nil
		}
		if err != nil {
			return err
		}
		if at, err = in.Seek(start, unix.SEEK_HOLE); err != nil {
			return err
		}
		data := io.NewSectionReader(in, start, min(at, end)-start)
		if _, err := io.Copy(io.NewOffsetWriter(out, to+start-from), data); err != nil {
			return err
		}
	}
	return nil
}

// wipeStart zeroes the first block of a new LV, as lvcreate does.
func (s *SAN) wipeStart(vg *vgState, lv *lvState) error {
	f, err := os.OpenFile(s.dataPath(vg, lv), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(punch(f, 0, 4096), f.Close())
}

// punch zeroes a range of a file without writing it.
func punch(f *os.File, offset, length int64) error {
	return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, length)
}
