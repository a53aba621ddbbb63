//go:build e2e

package scenario

import (
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func TestThinSpace(t *testing.T) {
	run(t, scenario{"import_and_compact", importAndCompact, true})
}

// importAndCompact imports a sparse file, and gives back the space of the data that is then discarded.
func importAndCompact(e *env) {
	const file, name = "/var/lib/libvirt/images/sparse.raw", "vg_san/sparse"
	const qemuIO = "virtlvm run " + name + " -- qemu-io -f qcow2 -d unmap /dev/" + name
	defer e.unmake("sparse")
	defer e.must(e.a, "rm -f "+file)
	sizes := func() (v api.Volume) {
		require.NoError(e, e.b.Ask(e.ctx, &v, "volume", "show", name))
		require.EqualValues(e, 64<<20, v.VirtualSize)
		return v
	}
	e.must(e.a, "truncate -s 64M "+file+" && qemu-io -f raw -c 'write -P 1 0 16M' -c 'write -P 2 60M 1M' "+file)
	e.must(e.a, "virtlvm volume import --thin "+file+" "+name)
	before := sizes()
	require.InDelta(e, 17<<20, before.Used, 1<<20)
	require.LessOrEqual(e, before.Size, int64(36<<20))

	e.Log(e.must(e.a, qemuIO+" -c 'discard 0 16M' && virtlvm volume compact "+name))
	require.LessOrEqual(e, sizes().Size, before.Size-16<<20)
	e.must(e.b, qemuIO+" -c 'read -P 0 0 16M' -c 'read -P 2 60M 1M'")
}
