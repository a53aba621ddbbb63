package dlm

import (
	"io/fs"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/run/runtest"
)

const nodeList = `nodelist.local_node_pos (u32) = 1
nodelist.node.0.name (str) = kvm-a
nodelist.node.0.nodeid (u32) = 7
nodelist.node.0.ring0_addr (str) = 10.77.0.1
nodelist.node.1.name (str) = kvm-b
nodelist.node.1.nodeid (u32) = 2
nodelist.node.2.nodeid (u32) = 3
`

func TestNodes(t *testing.T) {
	f, sys := runtest.New(t), fstest.MapFS{}
	for _, id := range []string{"2", "3", "9"} {
		sys[configuration+"/spaces/lvm_vg/nodes/"+id] = &fstest.MapFile{Mode: fs.ModeDir}
	}
	f.ExpectLine("corosync-cmapctl nodelist.").Stdout(nodeList)
	nodes, err := Reader{f, sys}.Nodes(t.Context(), "vg")
	require.NoError(t, err)
	assert.Equal(t, map[int]Node{7: {Name: "kvm-a"}, 2: {Name: "kvm-b", Self: true, Member: true}, 3: {Member: true}, 9: {Member: true}}, nodes)

	_, err = Reader{f, sys}.Nodes(t.Context(), "other")
	require.ErrorContains(t, err, "vgchange --lockstart other")
	f.ExpectLine("corosync-cmapctl nodelist.").Exit(1)
	_, err = Reader{f, sys}.Nodes(t.Context(), "vg")
	require.ErrorContains(t, err, "check that corosync is running")
}

func TestFencing(t *testing.T) {
	for out, want := range map[string]bool{"log_debug=0\nenable_fencing=1\n": true, "enable_startup_fencing=1\nenable_fencing=0 (dlm.conf)\n": false, "": false} {
		f := runtest.New(t)
		f.ExpectLine("dlm_tool dump_config").Stdout(out)
		on, err := Reader{Runner: f}.Fencing(t.Context())
		assert.Equal(t, want, on)
		assert.Equal(t, out == "", err != nil)
	}
}
