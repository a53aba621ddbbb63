package storage

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestOnlyAnUnwrittenOverlayIsEmpty(t *testing.T) {
	for script, empty := range map[string]bool{
		"qemu-img create -f qcow2 -u -F raw -b base top 8T":                                                    true,
		"truncate -s 1G base; qemu-img create -f qcow2 -F raw -b base top; qemu-io -c 'write -z 900M 64k' top": false,
		"qemu-img create -f qcow2 top 1G":                                                                      false,
		"qemu-img create -f qcow2 -u -F raw -b base top 8T; truncate -s 200k top":                              false,
		"truncate -s 1G top": false,
		"mkfifo top":         false,
		"true":               false,
	} {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
		cmd.Dir = t.TempDir()
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		assert.Equal(t, empty, IsEmptyOverlay(filepath.Join(cmd.Dir, "top")), script)
	}
}
