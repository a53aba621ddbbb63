package backupdir

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
)

// qemu-nbd forgets a SIGTERM that arrives while it opens an image, which takes seconds for an encrypted chain. It then waits for a
// client that never comes.
func TestStoppedRestoreKillsItsExport(t *testing.T) {
	tools := t.TempDir()
	script := "#!/bin/sh\ntrap '' TERM\necho >" + tools + "/started\nsleep 10 >&- 2>&-\ntouch " + tools + "/survived\n"
	require.NoError(t, os.WriteFile(filepath.Join(tools, qemuimg.NBDServer), []byte(script), 0o700))
	require.NoError(t, unix.Mkfifo(tools+"/started", 0o600))
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer cancel()
		_, err := os.ReadFile(tools + "/started")
		assert.NoError(t, err)
	}()

	reader := Reader{FS: &hostfile.FS{Tools: []string{tools}}}
	require.ErrorIs(t, reader.copyThroughExport(ctx, Chain{}, qemuimg.Copy{}), context.Canceled)
	assert.NoFileExists(t, tools+"/survived")
}
