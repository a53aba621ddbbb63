package guest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// blockNote makes every write of a host's note on vm1 fail, as on a full disk.
func blockNote(r *rig.Rig, h *cluster.Host) {
	r.T.Helper()
	path := filepath.Join(h.Dir, "state", "registry", cluster.UUID(1)+".json")
	require.NoError(r.T, os.Remove(path))
	require.NoError(r.T, os.MkdirAll(filepath.Join(path, "in the way"), 0o700))
}

func TestUnstoredEditOfAFaultyHostRefusesStarts(t *testing.T) {
	suite.Ordinary(t)
	for name, edit := range map[string]func(*rig.Rig){
		"the note cannot be saved": func(r *rig.Rig) {
			blockNote(r, r.A)
			r.Edit(r.A, 51)
		},
		"the note of a second edit cannot be saved": func(r *rig.Rig) {
			r.Edit(r.A, 51)
			r.Sync()
			blockNote(r, r.A)
			r.Edit(r.A, 52)
		},
		"the definition becomes unreadable": func(r *rig.Rig) {
			r.Edit(r.A, 51)
			r.Sync()
			r.PutFile(r.A, rig.VM1Definition, "<domain")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, c := rig.NewRegistered(t)
			r.StartOn(r.B)
			r.Sync()
			r.Cluster.Cut.Set(func(from, to, _ string) bool { return from == "kvm-a" || to == "kvm-a" })
			edit(r)
			r.Sync()
			require.Error(t, r.A.Node().Registry.Refresh(ctx, "vm1"))
			r.A.StopDaemon()

			require.NoError(t, r.B.Virt.Destroy(ctx, "vm1"))
			require.ErrorContains(t, c.Virt.Start(ctx, "vm1"), "its definition was edited on kvm-a, which has not stored the edit")
		})
	}
}

// A host that cannot read its copy cannot answer for it either, so a tag would stop the guest on all hosts.
func TestUnreadableCopyIsNoEdit(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewRegistered(t)
	r.PutFile(r.A, rig.VM1Definition, "<domain")
	r.Sync()
	assert.Contains(t, rig.ProblemsOf(r.A), "cannot read the definition")
	assert.NotContains(t, r.Tags(rig.VM1Record), model.TagEdited+"kvm-a")
	r.StartOn(c)
}
