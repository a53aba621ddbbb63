package placement

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestCacheParsesOnlyChangedDefinitions(t *testing.T) {
	var c Cache
	read := func(mebibytes int) *parsed {
		p, err := c.parse(fmt.Appendf(nil, `<domain type='qemu'><name>vm1</name><uuid>00000000-0000-4000-8000-000000000001</uuid>
			<memory unit='MiB'>%d</memory></domain>`, mebibytes))
		require.NoError(t, err)
		return p
	}
	used, unused := read(1), read(2)
	assert.Less(t, used.memory, unused.memory)
	for size := 3; size < 3*generationSize; size++ {
		read(size)
		require.Same(t, used, read(1))
	}
	assert.NotSame(t, unused, read(2), "the cache is bounded")

	_, err := c.parse([]byte("<domain"))
	assert.ErrorContains(t, err, "cannot read the guest's definition")
}
