package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"virtlvm/internal/api"
)

// anyFormat makes ParseHeader recognise an image by its content. The answer serves only to refuse that image.
const anyFormat = "any"

// UndeclaredError means that nothing declares the format of an image whose content is not raw. virtlvm takes it as raw,
// because a guest may have written that content, whereas libvirt and QEMU guess its format.
type UndeclaredError struct {
	Path, Format string
	// Refers is set if the image can make QEMU open further ones, which would not be locked.
	Refers bool
}

func (e *UndeclaredError) Error() string {
	return fmt.Sprintf("nothing declares the format of %s, which looks like a %s image; "+
		"declare it in the guest's XML, or in its overlay with %s",
		e.Path, e.Format, api.Advise("qemu-img rebase -u -F FORMAT -b %s", e.Path))
}

// Unwrap returns ErrFormat: no guest starts with anything below the image.
func (*UndeclaredError) Unwrap() error { return ErrFormat }

// recognise returns an UndeclaredError if the start of an image, of at least one sector, has the signature of a format.
func recognise(start []byte) error {
	for _, f := range []struct {
		format, signature string
		offset            int
	}{
		{"qcow", "QFI\xfb\x00\x00\x00\x01", 0},
		{Qcow2, "QFI\xfb", 0},
		{"qed", "QED\x00", 0},
		{"vmdk", "KDMV", 0},
		{"vmdk", "COWD", 0},
		{"vmdk", "# Disk DescriptorFile", 0},
		{"vpc", "conectix", 0},
		{"vdi", "\x7f\x10\xda\xbe", 64},
		{"parallels", "WithoutFreeSpace", 0},
		{"parallels", "WithouFreSpacExt", 0},
	} {
		if !bytes.HasPrefix(start[f.offset:], []byte(f.signature)) {
			continue
		}
		refers := f.format == "vmdk"
		if hasHeader(f.format) {
			h, err := ParseHeader(start, f.format)
			refers = err != nil || h.Backing != "" || h.External
		}
		return &UndeclaredError{Format: f.format, Refers: refers}
	}
	return nil
}

// CheckRaw returns an UndeclaredError if an image without a declared format is not raw.
func (s *Scanner) CheckRaw(ctx context.Context, path string) error {
	if path == "" {
		return nil
	}
	s.initCaches()
	ref, _ := s.resolve(path)
	_, err := s.header(ctx, path, ref, anyFormat)
	if undeclared, ok := errors.AsType[*UndeclaredError](err); ok {
		undeclared.Path = path
	}
	return err
}
