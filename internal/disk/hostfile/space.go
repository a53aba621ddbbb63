package hostfile

import (
	"context"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
)

// Space returns that of the file system with a resolved directory. Some file systems state no size.
func (h *FS) Space(ctx context.Context, dir string) (api.DirectorySpace, error) {
	space := api.DirectorySpace{Dir: dir}
	err := h.inDirectory(ctx, "measure", Target{Path: dir + "/"}, func(_ *node, st unix.Statfs_t) error {
		space.Size = int64(st.Blocks) * st.Bsize //nolint:gosec // below 8 EiB
		space.Free = int64(st.Bavail) * st.Bsize //nolint:gosec // likewise
		return nil
	})
	if err != nil {
		return api.DirectorySpace{Dir: dir}, err
	}
	return space, nil
}
