package hostfile

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
)

// mountPoint returns where the file system of a resolved, existing path is mounted.
func (h *FS) mountPoint(ctx context.Context, path string) (string, error) {
	return bounded(ctx, h, "access", path, func() (string, error) {
		for at := path; ; at = filepath.Dir(at) {
			n, err := h.walk(at)
			if err != nil {
				return "", err
			}
			var st unix.Statx_t
			err = unix.Statx(n.fd(), "", unix.AT_EMPTY_PATH, 0, &st)
			if n.close(); err != nil || at == "/" || st.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 {
				return at, err
			}
		}
	})
}

// CheckMounted returns the mount point of a resolved path. It fails if the path should be on a file system that is not
// mounted: one in fstab(5), or the one at expected, which may be empty.
func (h *FS) CheckMounted(ctx context.Context, path, expected string) (string, error) {
	actual, err := h.mountPoint(ctx, path)
	if err != nil {
		return "", err
	}
	fstab, err := os.ReadFile(filepath.Join(cmp.Or(h.Root, "/"), "etc/fstab"))
	if err != nil && !os.IsNotExist(err) {
		return "", err
	}
	for line := range strings.Lines(string(fstab)) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[0][0] != '#' {
			point := filepath.Clean(strings.ReplaceAll(fields[1], `\040`, " "))
			if strings.HasPrefix(path+"/", point+"/") && len(point) > len(expected) {
				expected = point
			}
		}
	}
	if len(expected) > 1 && !strings.HasPrefix(actual+"/", expected+"/") {
		return "", api.Errorf(api.KindBadRequest, "cannot use %s: nothing is mounted on %s; mount its file system", path, expected)
	}
	return actual, nil
}
