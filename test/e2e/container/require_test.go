package container

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestRequireNamesRoot(t *testing.T) {
	dir, err := os.MkdirTemp("", "require") // another user may not be able to read the checkout or t.TempDir
	require.NoError(t, err)
	defer os.RemoveAll(dir)
	require.NoError(t, os.CopyFS(dir, os.DirFS(".")))
	require.NoError(t, os.Chmod(dir, 0o755))
	cmd := exec.Command("bash", filepath.Join(dir, "require.sh"), dir)
	cmd.Dir = dir
	if os.Geteuid() == 0 {
		const nobody = 65534
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
	out, err := cmd.CombinedOutput()
	assert.EqualError(t, err, "exit status 1")
	assert.Equal(t, "e2e: container hosts need what this machine lacks:\n  root privileges\n", string(out))
}
