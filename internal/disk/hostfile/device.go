package hostfile

import (
	"context"

	"golang.org/x/sys/unix"
)

// DeviceAt resolves an absolute path without opening it. The result has only a Path and, for a block device, a Device.
func (h *FS) DeviceAt(ctx context.Context, path string) (File, error) {
	path, err := h.Resolve(ctx, path)
	if err != nil {
		return File{}, err
	}
	return bounded(ctx, h, "access", path, func() (File, error) {
		n, err := h.walk(path)
		if err != nil {
			return File{}, err
		}
		defer n.close()
		if !n.is(unix.S_IFBLK) {
			return File{Path: path}, nil
		}
		return File{Path: path, Device: n.Rdev}, nil
	})
}
