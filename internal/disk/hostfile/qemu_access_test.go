package hostfile

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFileForQEMUNeedsADirectoryThatItCanEnter(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can act as another user")
	}
	const nobody = 65534
	h := &FS{Root: t.TempDir(), QEMUDir: t.TempDir()}
	require.NoError(t, os.Chown(h.QEMUDir, nobody, nobody))
	require.NoError(t, os.MkdirAll(h.Root+"/private/below", 0o700))
	for _, dir := range []string{"", "/private/below"} {
		require.NoError(t, os.Chmod(h.Root+dir, 0o711))
	}

	_, err := h.Plan(t.Context(), "/private/below/disk", 0, true)
	require.ErrorContains(t, err, "its user nobody cannot enter /private/below; specify another directory")
	_, err = h.Plan(t.Context(), "/private/below/disk", 0, false)
	require.NoError(t, err)

	require.NoError(t, os.Chmod(h.Root+"/private", 0o711))
	_, err = h.Plan(t.Context(), "/private/below/disk", 0, true)
	require.NoError(t, err)
}
