package storage

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestSetBacking(t *testing.T) {
	path := filepath.Join(t.TempDir(), "overlay")
	require.NoError(t, exec.Command("qemu-img", "create", "-f", Qcow2, "-o", "cluster_size=1024", "-u", "-F", Raw, "-b", "base.img", path, "1M").Run())
	image, err := os.ReadFile(path)
	require.NoError(t, err)
	require.ErrorContains(t, SetBacking(image, strings.Repeat("x", 1000)), "does not fit")
	for _, name := range []string{"/dev/vg/a-longer-name", "/b"} {
		require.NoError(t, SetBacking(image, name))
		require.NoError(t, os.WriteFile(path, image, 0o600))
		info, err := exec.Command("qemu-img", "info", path).Output()
		require.NoError(t, err)
		assert.Contains(t, string(info), "backing file: "+name+"\nbacking file format: raw")
	}
}
