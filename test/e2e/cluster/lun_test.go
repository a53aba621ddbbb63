package cluster

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestVolumeIsReadFromItsSegments(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "san.raw"), []byte("..llcd--ab"), 0o600))
	all := parseSegments(`
  vg_san 2 2 0 1 0 [lvmlock]
  vg_san 2 2 1 1 1 disk
  vg_san 2 2 2 1 0
  vg_san 2 2 3 1 0 disk
`, dir)
	require.Len(t, all, 1)
	got := make([]byte, 2)
	for offset, want := range map[int64]string{0: "ab", 2: "cd"} {
		_, err := all["vg_san/disk"].ReadAt(got, offset)
		require.NoError(t, err)
		assert.Equal(t, want, string(got))
	}
	_, err := all["vg_san/disk"].ReadAt(got, 4)
	assert.ErrorIs(t, err, io.EOF)
}
