//go:build e2e

package scenario

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestThinOutdatedLayers(t *testing.T) {
	run(t, scenario{"virsh_snapshot_and_pivot", outdatedLayers, true})
}

// outdatedLayers changes a disk with virsh on one host and tries the old definition on the other.
func outdatedLayers(e *env) {
	defer e.unmake("layertop", "layerbase")
	base, top := e.make(e.a, "layerbase", "--size 8M"), e.make(e.a, "layertop", "--size 16M")
	e.define(cluster.Guest{Name: "layers", Disks: []cluster.Disk{{Source: base.Path(), Format: "raw"}}}, e.a, e.b)
	snapshot := "snapshot-create-as layers --disk-only --no-metadata --diskspec vda,stype=block,file=" + top.Path()
	refusal := func() string { return e.must(e.b, "! virsh start layers --paused 2>&1") }
	copyDefinition := func() {
		e.must(e.b, "virsh define /dev/stdin <<'XML'\n"+e.must(e.a, "virsh dumpxml --inactive layers")+"\nXML")
	}

	e.Log(e.must(e.a, "virsh 'start layers --paused; "+snapshot+"; destroy layers' 2>&1"))
	require.Contains(e, refusal(), "layerbase is an outdated layer")

	copyDefinition()
	e.Log(e.must(e.a, "virsh start layers --paused; "+allowWrites("layers", base.Path())+"virsh 'blockcommit layers vda --active --pivot; destroy layers' 2>&1"))
	require.Contains(e, refusal(), "layertop is tagged virtlvm.superseded")

	copyDefinition()
	e.must(e.a, fmt.Sprintf("lvchange --deltag virtlvm.superseded %s && virtlvm run --guest layers %[1]s -- virsh %s", top.Full(), snapshot))
	require.Contains(e, refusal(), "layerbase is an outdated layer")
	e.released(base)
}
