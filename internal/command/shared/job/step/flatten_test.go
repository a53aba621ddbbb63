package step

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/storage"
)

// The data of the backing image begins in the middle of a cluster, of which the overlay has only the beginning.
func TestFlattenFillsAPartlyWrittenCluster(t *testing.T) {
	dir := t.TempDir()
	base, top, want := filepath.Join(dir, "base"), filepath.Join(dir, "top"), filepath.Join(dir, "want")
	imageTool(t, "qemu-img", "create", "-f", "qcow2", "-o", storage.OptionSubclusters, base, "1M")
	writeImage(t, base, storage.Qcow2, "-P 1 40k 4k")
	imageTool(t, "qemu-img", "create", "-f", "qcow2", "-o", storage.OptionSubclusters, "-F", "qcow2", "-b", base, top)
	writeImage(t, top, storage.Qcow2, "-P 2 0 4k")
	imageTool(t, "qemu-img", "convert", top, want)

	var v storage.Volume
	v.Image.Image = api.Image{Path: top, Format: storage.Qcow2}
	v.Image.Header = storage.Header{Size: 1 << 20, Options: []string{storage.OptionSubclusters}}
	v.Backing = []storage.Layer{{Image: api.Image{Path: base, Format: storage.Qcow2}}}
	code, _, stderr := runStep(t.Context(), imageHost(), FlattenStep(v, 4<<10, 0))
	require.Zero(t, code, stderr)
	require.NotContains(t, imageTool(t, "qemu-img", "info", top), "backing file")
	imageTool(t, "qemu-img", "compare", top, want)
}
