package job

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/disk/qemuimg"
)

func TestSocketsOfAJobAreInADirectoryThatSystemdRemoves(t *testing.T) {
	values := map[string][]string{}
	for _, p := range properties(Unit{Name: UnitName(strings.Repeat("x", 80)), Argv: []string{"/bin/true"}}) {
		values[p.Name], _ = p.Value.Value().([]string)
	}
	require.Len(t, values["Environment"], 1)
	require.Len(t, values["RuntimeDirectory"], 1)
	name, value, _ := strings.Cut(values["Environment"][0], "=")
	t.Setenv(name, value)

	assert.Equal(t, "/run/"+values["RuntimeDirectory"][0], qemuimg.SocketsDir())
	assert.Less(t, len(qemuimg.SocketsDir()+"/virtlvm-nbd-4294967295/nbd"), 108)
	assert.NotEqual(t, socketsOf(UnitName("a-1")), socketsOf(UnitName("a-2")))
}
