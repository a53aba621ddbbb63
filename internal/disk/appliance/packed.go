package appliance

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/imagefile"
)

func (s *reading) checkPacked(ctx context.Context, f hostfile.File, d Disk) error {
	switch _, err := gzip.NewReader(io.NewSectionReader(fileReader{ctx, s.Files, f}, 0, f.Size)); {
	case err != nil:
		return invalid("%s is not a gzip file (%v); copy it again from its origin", f.Name(), err)
	case d.Capacity == 0:
		return invalid("%s states no capacity for the compressed disk %s; correct it", s.Descriptor.Name(), f.Name())
	}
	return nil
}

// Unpack decompresses an image into a new sparse file, because QEMU needs random access, and checks the result. capacity is the
// size of its disk.
func Unpack(ctx context.Context, files *hostfile.FS, packed imagefile.Image, capacity int64, to string) (imagefile.Image, error) {
	name := packed.File.Name()
	in, err := gzip.NewReader(bufio.NewReaderSize(io.NewSectionReader(fileReader{ctx, files, packed.File}, 0, packed.File.Size), 4<<20))
	if err == nil {
		err = writeSparse(to, in, 2*capacity+64<<20)
	}
	if err != nil {
		return packed, fmt.Errorf("cannot decompress %s: %w", name, err)
	}
	f, err := files.Stat(ctx, to)
	if err != nil {
		return packed, err
	}
	s := reading{Reader: Reader{Files: files}, dir: sourceDirectory{path: to}} // confines the image to this one file
	d, err := s.inspectImage(ctx, f, Disk{Capacity: capacity, ref: reference{format: packed.Format}})
	if err == nil {
		err = d.Check(ctx, files)
	}
	if err != nil {
		return packed, errors.New(strings.ReplaceAll(err.Error(), f.Path, name))
	}
	return d.Image, nil
}

// writeSparse leaves some space in the file system, which also contains the journal.
func writeSparse(name string, in io.Reader, limit int64) error {
	out, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = out.Close() }()
	var block bytes.Buffer
	for size := int64(0); size <= limit; block.Reset() {
		n, err := block.ReadFrom(io.LimitReader(in, 1<<20))
		if err != nil || n == 0 {
			if err != nil {
				return err
			}
			if err := out.Truncate(size); err != nil {
				return err
			}
			return out.Sync()
		}
		var space unix.Statfs_t
		if unix.Statfs(name, &space) == nil && space.Bavail < min(space.Blocks/10, 1<<18) { // 1 GiB with the usual blocks
			return fmt.Errorf("the file system of %s is nearly full; free some space, or decompress the disk elsewhere and correct the .ovf file", name)
		}
		if bytes.Count(block.Bytes(), []byte{0}) < block.Len() {
			if _, err := out.WriteAt(block.Bytes(), size); err != nil {
				return err
			}
		}
		size += n
	}
	return errors.New("it is much larger than its disk; correct the capacity in the .ovf file")
}
