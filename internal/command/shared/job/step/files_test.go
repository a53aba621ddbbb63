package step

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/qemuimg"
)

// The command line names only the descriptor, but a confined qemu-img must be able to open the extents too.
func TestWithFilesPassesExtents(t *testing.T) {
	dir, files := t.TempDir()+"/", &hostfile.FS{}
	require.NoError(t, exec.Command("qemu-img", "create", "-f", "vmdk", "-o", "subformat=monolithicFlat", dir+"a.vmdk", "1M").Run())
	open := func(_, name string) (hostfile.File, error) { return files.Stat(t.Context(), dir+name) }
	descriptor, err := open("", "a.vmdk")
	require.NoError(t, err)
	image, err := imagefile.Inspect(t.Context(), files, descriptor, "", open)
	require.NoError(t, err)
	image.File.Untrusted = true

	argv := WithFiles(job.Steps("", []string{"qemu-img", "map", qemuimg.JSONName(image.Node(nil))}), image.Files()...)[0].Argv
	code, _, stderr := runStep(t.Context(), Host{Files: files}, argv)
	require.Zero(t, code, stderr)
	assert.Empty(t, stderr)

	require.NoError(t, os.WriteFile(dir+"other", make([]byte, 1<<20), 0o600))
	require.NoError(t, os.Rename(dir+"other", dir+"a-flat.vmdk"))
	_, _, stderr = runStep(t.Context(), Host{Files: files}, argv)
	assert.Contains(t, stderr, "it was replaced")
}
