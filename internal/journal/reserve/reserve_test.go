package reserve

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestReserveIsReleasedInPartsAndOnlyOnRequest(t *testing.T) {
	dir := t.TempDir()
	mountErr := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=16M")
	if os.IsPermission(mountErr) {
		t.Skip("mounting a tmpfs needs CAP_SYS_ADMIN:", mountErr)
	}
	require.NoError(t, mountErr)
	t.Cleanup(func() { assert.NoError(t, unix.Unmount(dir, 0)) })
	write := func(name string, size int) error {
		return os.WriteFile(filepath.Join(dir, name), make([]byte, size), 0o600)
	}
	r := In(dir)
	r.Pass(t.Context())
	require.NoError(t, write("log", 8<<20), "half of the disk remains")
	require.ErrorIs(t, write("log", 16<<20), unix.ENOSPC)
	r.Pass(t.Context())
	require.ErrorIs(t, write("journal", 1), unix.ENOSPC)

	r.Open(t.Context())
	require.NoError(t, write("journal", headroom))
	require.ErrorIs(t, write("log", 16<<20), unix.ENOSPC)
	r.Pass(t.Context())
	require.NoError(t, write("job", headroom))

	require.NoError(t, write("log", 0))
	require.NoFileExists(t, r.part(2))
	r.until = time.Time{}
	r.Pass(t.Context())
	assert.FileExists(t, r.part(2))
}
