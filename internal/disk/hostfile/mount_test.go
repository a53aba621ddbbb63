package hostfile

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestCheckMounted(t *testing.T) {
	mount, err := new(FS).CheckMounted(t.Context(), "/proc/self", "/proc")
	require.NoError(t, err)
	assert.Equal(t, "/proc", mount)

	fs := FS{Root: t.TempDir()}
	for _, dir := range []string{"/etc", "/my share/kvm", "/my share2"} {
		require.NoError(t, os.MkdirAll(fs.Root+dir, 0o700))
	}
	require.NoError(t, os.WriteFile(fs.Root+"/etc/fstab", []byte("/dev/a / ext4\nnas:/a /my\\040share/ nfs\n#nas:/b /my\\040share2 nfs\n"), 0o600))
	_, err = fs.CheckMounted(t.Context(), "/my share/kvm", "")
	require.ErrorContains(t, err, "nothing is mounted on /my share;")
	_, err = fs.CheckMounted(t.Context(), "/my share2", "")
	require.NoError(t, err)
	_, err = fs.CheckMounted(t.Context(), "/my share2", "/my share2")
	require.ErrorContains(t, err, "nothing is mounted")
}
