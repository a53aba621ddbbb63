package guest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestUnreadableImageKeepsItsDisksFromOtherGuests(t *testing.T) {
	suite.Ordinary(t)
	for name, c := range map[string]struct {
		file func(*cluster.Host) string
		want string
	}{
		"image":      {vm1Image, "cannot determine whether guest vm1 has a managed-save image on kvm-a"},
		"definition": {func(h *cluster.Host) string { return h.Dir + rig.VM1Definition }, "guest vm1 has a managed-save image on kvm-a"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := rig.New(t)
			r.StartOn(r.A)
			saveVM1(r, r.A)
			cluster.Define(t, r.A, "other", 7, cluster.Disk{Path: "vm1"})

			file := c.file(r.A)
			away := filepath.Join(r.A.Dir, "away")
			require.NoError(t, os.Rename(file, away))
			require.NoError(t, os.Symlink(file, file)) // not even root can read a loop
			require.ErrorContains(t, r.A.Virt.Start(ctx, "other"), c.want)

			require.NoError(t, os.Rename(away, file))
			resumeVM1(r, r.A)
		})
	}
}

// The error of another host is ignored, so it must not replace what that host does know.
func TestUnreadableImageDoesNotHideAnother(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	cluster.Define(t, r.A, "another", 7, cluster.Disk{Path: "vm1"})
	r.StartOn(r.A)
	saveVM1(r, r.A)
	loop := filepath.Join(r.A.SavedDir(), "another.save")
	require.NoError(t, os.Symlink(loop, loop))

	require.ErrorContains(t, r.B.Virt.Start(ctx, "vm1"), "it has a managed-save image on kvm-a")
	require.NoError(t, os.Remove(vm1Image(r.A)))
	r.StartOn(r.B)
}

func TestImageWithoutADefinitionRefusesNothing(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	require.NoError(t, os.MkdirAll(r.A.SavedDir(), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(r.A.SavedDir(), "gone.save"), []byte("memory"), 0o600))
	r.StartOn(r.A)
}
