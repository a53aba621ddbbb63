package guestsync

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/jsondoc"
)

func TestNoteOfNewerReleaseIsKept(t *testing.T) {
	const content = `{"version":2,"vg":"vg_san"}`
	stored := &notes{dir: t.TempDir()}
	require.NoError(t, os.WriteFile(stored.path("guest"), []byte(content), 0o600))

	require.ErrorIs(t, stored.update("guest", func(n *note) { n.VG = "vg_other" }), jsondoc.ErrNewer)
	assert.Equal(t, "vg_other", stored.get("guest").VG, "as on a full disk, the change applies in memory")
	require.ErrorIs(t, stored.update("guest", func(n *note) { n.VG = "" }), jsondoc.ErrNewer)

	kept, err := os.ReadFile(stored.path("guest"))
	require.NoError(t, err)
	assert.Equal(t, content, string(kept))
}
