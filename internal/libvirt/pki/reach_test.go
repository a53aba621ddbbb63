package pki

import (
	"io/fs"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestDirectoryThatQEMUCannotEnter(t *testing.T) {
	dir := t.TempDir()
	stranger := access{uid: os.Geteuid() + 1, gid: os.Getegid()}
	for mode, want := range map[fs.FileMode]bool{0o700: true, 0o744: true, 0o750: false, 0o701: false} {
		require.NoError(t, os.Chmod(dir, mode))
		assert.Equal(t, want, isDenied(stranger, dir, maySearch), "%o", mode)
	}
}
