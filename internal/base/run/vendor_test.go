package run

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestProgramOutsideTheDirectories(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.Symlink("/bin/sh", filepath.Join(dir, "vendor")))
	runner := NewExec(ExecOptions{OutDir: t.TempDir()})

	res, err := runner.Run(t.Context(), Cmd{Name: "vendor", Args: []string{"-c", "echo ran"}, InstalledIn: dir})
	require.NoError(t, err)
	assert.Equal(t, "ran\n", string(res.Stdout))

	_, err = runner.Run(t.Context(), Cmd{Name: "sh", InstalledIn: dir})
	require.ErrorContains(t, err, "not installed in "+dir)
}

func TestLVMSettingsShareTheOption(t *testing.T) {
	const types = `devices{types=["scini",16]}`
	assert.Equal(t, []string{"--config", lvmOutput + types}, Cmd{Name: "pvs", LVMSettings: types}.ImpliedArgs())
}
