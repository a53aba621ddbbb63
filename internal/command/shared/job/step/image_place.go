package step

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"virtlvm/internal/base/directio"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
)

// ImagePlace is one side of an ImageCopy.
type ImagePlace struct {
	// Device is a path to an active volume that a rename cannot redirect. It is empty for a File.
	Device string        `json:"device,omitempty"`
	File   hostfile.File `json:"file,omitzero"`
}

func (p ImagePlace) isFile() bool { return p.Device == "" }

type randomAccess interface {
	io.ReaderAt
	io.WriterAt
	Sync() error
}

// openPlace is an ImagePlace that is open for direct I/O, so that a comparison reads the storage.
type openPlace struct {
	randomAccess
	close func()
}

func (p ImagePlace) open(ctx context.Context, h Host, write bool) (openPlace, error) {
	if p.isFile() {
		file, err := h.Files.Open(ctx, p.File)
		if err != nil {
			return openPlace{}, err
		}
		file.Direct()
		return openPlace{file, file.Close}, nil
	}

	mode := os.O_RDONLY
	if write {
		mode = os.O_WRONLY
	}
	device, err := directio.Open(p.Device, mode)
	return openPlace{device, func() { _ = device.Close() }}, err
}

// openSource also keeps guests from writing a file. The command's lock does that for a volume.
func (p ImagePlace) openSource(ctx context.Context, h Host) (openPlace, error) {
	source, err := p.open(ctx, h, false)
	if err != nil {
		return openPlace{}, err
	}
	file, isFile := source.randomAccess.(*hostfile.Handle)
	if !isFile {
		return source, nil
	}
	if err := file.ExcludeWriters(); err != nil {
		source.close()
		return openPlace{}, err
	}
	return source, nil
}

// readPadded fills an aligned buffer. Like QEMU, it reads zeros beyond the end.
func (p openPlace) readPadded(into []byte, offset int64) error {
	n, err := p.ReadAt(into, offset)
	endsWithinBlock := n%directio.Block != 0 && errors.Is(err, unix.EINVAL) // the follow-up read is not aligned
	if errors.Is(err, io.EOF) || endsWithinBlock {
		clear(into[n:])
		return nil
	}
	return err
}

// read is a storage.Reader.
func (p openPlace) read(r storage.Range) (data []byte, _ error) {
	blocks := aligned(r.Offset, r.End())
	err := directio.WithBuffer(int(blocks.Length), func(buffer []byte) error {
		if err := p.readPadded(buffer, blocks.Offset); err != nil {
			return err
		}
		data = bytes.Clone(buffer[r.Offset-blocks.Offset:][:r.Length])
		return nil
	})
	return data, err
}

func (p openPlace) writeAll(part imagePart) error {
	_, err := p.WriteAt(part.data, part.Offset)
	return err
}

// writeSparse leaves holes for zeros, except at the end of the file.
func (p openPlace) writeSparse(part imagePart) error {
	var start int64 // of the data that has yet to be written
	flush := func(end int64) error {
		if start >= end {
			return nil
		}
		_, err := p.WriteAt(part.data[start:end], part.Offset+start)
		return err
	}
	for at := int64(0); at < part.Length; at += holeSize {
		end := min(at+holeSize, part.Length)
		hasData := int64(bytes.Count(part.data[at:end], []byte{0})) < end-at
		endsFile := part.last && end == part.Length
		if hasData || endsFile {
			continue
		}
		if err := flush(at); err != nil {
			return err
		}
		start = end
	}
	return flush(part.Length)
}
