package lvm

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestPruneArchive(t *testing.T) {
	for size, kept := range map[int64]int{1 << 10: 20, 8 << 20: 16, 64 << 20: 10} {
		dir := t.TempDir()
		name := func(vg string, age int) string { return fmt.Sprintf("%s/%s_%05d-42.vg", dir, vg, 100_005-age) }
		for age := range 20 {
			for _, vg := range []string{"vg", "vg_1"} {
				require.NoError(t, errors.Join(os.WriteFile(name(vg, age), nil, 0o600), os.Truncate(name(vg, age), size)))
			}
		}
		require.NoError(t, PruneArchive(dir, "vg"))
		for age := range 20 {
			_, err := os.Stat(name("vg", age))
			assert.Equal(t, age < kept, err == nil, "size %d, age %d", size, age)
			assert.FileExists(t, name("vg_1", age))
		}
		require.NoError(t, PruneArchive(dir+"/missing", "vg"))
	}
}
