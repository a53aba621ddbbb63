package lun

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/base/directio"
)

// readTimeout bounds one read from a device that may hang.
const readTimeout = 15 * time.Second

// Candidate is a device that could have been a physical volume.
type Candidate struct {
	Path   string
	Number string // MAJOR:MINOR
	Size   int64
}

// Candidates lists the block devices, except for logical volumes and the single paths of a multipath device.
func (h Host) Candidates(ctx context.Context) (found []Candidate, _ error) {
	all, err := h.list(ctx)
	if err != nil {
		return nil, err
	}
	for _, d := range all {
		c := Candidate{Path: d.Name, Number: h.attribute(d.Kernel, "dev"), Size: d.Size}
		isLocal := d.Type == "lvm" || d.Type == "rom"
		if !isLocal && h.checkPaths(all, d) == nil && !slices.Contains(found, c) {
			found = append(found, c)
		}
	}
	return found, nil
}

// Read returns whole blocks of a device, without the page cache.
func (h Host) Read(ctx context.Context, device string, offset int64, size int) ([]byte, error) {
	data, err := directio.Await(ctx, readTimeout, func(context.Context) (data []byte, _ error) {
		f, err := directio.Open(h.Resolve(device), os.O_RDONLY)
		if err != nil {
			return nil, err
		}
		defer func() { _ = f.Close() }()
		err = directio.WithBuffer(size, func(buffer []byte) error {
			_, err := f.ReadAt(buffer, offset)
			data = bytes.Clone(buffer)
			return err
		})
		return data, err
	})
	if err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", device, err)
	}
	return data, nil
}

// Signatures returns the formats that wipefs finds on a device now.
func (h Host) Signatures(ctx context.Context, device string) ([]string, error) {
	// wipefs reads through the page cache, which misses the writes of other hosts while a volume keeps the device open.
	f, err := os.Open(h.Resolve(device))
	if err != nil {
		return nil, err
	}
	if err := errors.Join(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close()); err != nil {
		return nil, fmt.Errorf("cannot drop the cached blocks of %s: %w", device, err)
	}
	out, err := h.output(ctx, "wipefs", "--no-act", "--noheadings", "--output", "TYPE", device)
	if err != nil {
		return nil, fmt.Errorf("cannot probe %s for signatures: %w", device, err)
	}
	return slices.Compact(strings.Fields(out)), nil
}
