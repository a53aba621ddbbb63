package volume

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// The memory of a guest with a managed-save image goes on with its volumes as they are: on
// whatever host it is, nothing changes them, their size or their place.
func TestManagedSave(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_san", "monday", rig.Size)
	requests := map[string]any{
		api.KindVolumeResize: api.ResizeArgs{Volume: "vg_san/vm1", Size: rig.Size, Add: true},
		api.KindVolumeErase:  api.EraseArgs{Volume: "vg_san/vm1"},
		api.KindVolumeDelete: api.DeleteArgs{Volume: "vg_san/vm1"},
		api.KindVolumeCopy:   api.CopyArgs{Source: "vg_san/monday", Destination: "vg_san/vm1", Overwrite: true}, // a restore
		api.KindVolumeMove:   api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two"},
		api.KindGuestMove:    api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two"},
	}
	for _, h := range []*cluster.Host{r.A, r.B} {
		image := r.Save(h)
		for kind, args := range requests {
			_, err := r.Ask(r.A, kind, args)
			require.ErrorContains(t, err, "managed-save image", "%s, saved on %s", kind, h.Name)
			require.ErrorContains(t, err, "virsh managedsave-remove vm1", "%s, saved on %s", kind, h.Name)
		}
		require.NoError(t, os.Remove(image))
	}
	r.SourceIntact()
}

// A guest that is saved after it was asked for stops what has not begun.
func TestSavedMeanwhile(t *testing.T) {
	suite.Ordinary(t)
	for kind, args := range map[string]any{
		api.KindVolumeResize: api.ResizeArgs{Volume: "vg_san/vm1", Size: rig.Size, Add: true},
		api.KindVolumeErase:  api.EraseArgs{Volume: "vg_san/vm1"},
		api.KindVolumeCopy:   api.CopyArgs{Source: "vg_san/monday", Destination: "vg_san/vm1", Overwrite: true},
		api.KindVolumeMove:   rig.MoveArgs,
	} {
		t.Run(kind, func(t *testing.T) {
			r := rig.New(t)
			r.AddVolume("vg_san", "monday", rig.Size)
			w := r.MustAsk(r.A, kind, args)
			image := r.Save(r.B)
			v := w.End()
			require.Equal(t, command.NotDone, v.Outcome, v.Reason)
			require.Contains(t, v.Reason, "managed-save image")
			r.Released(r.A)
			require.NoError(t, os.Remove(image))
			r.SourceIntact()
		})
	}
}

// What image is on a copy its tags say, those of what was there before are gone, and how far it
// was erased counts no more.
func TestVolumeCopyTags(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	run := func(args api.CopyArgs) {
		t.Helper()
		v := r.MustAsk(r.A, api.KindVolumeCopy, args).End()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
	}
	run(api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_two/q", ToFormat: "qcow2"})
	assert.Equal(t, []string{"virtlvm.command=kvm-a-7", "virtlvm.format=qcow2"}, sorted(r.Tags("vg_two/q")))
	_, err := r.A.Run("lvchange", "--addtag", model.TagBacking+"x", "vg_two/q")
	require.NoError(t, err)
	run(api.CopyArgs{Source: "vg_two/q", Destination: "vg_two/same"})
	assert.Equal(t, []string{"virtlvm.backing=x", "virtlvm.command=kvm-a-8", "virtlvm.format=qcow2"}, sorted(r.Tags("vg_two/same")))
	_, err = r.A.Run("lvchange", "--deltag", model.TagBacking+"x", "vg_two/q")
	require.NoError(t, err)

	// Restored: the guest finds what its definition says, however the snapshot was kept.
	require.NoError(t, os.WriteFile(r.Data("vg_san/vm1"), make([]byte, rig.Size), 0o600))
	_, err = r.A.Run("lvchange", "--addtag", "virtlvm.incomplete=kvm-b-3", "--addtag", "virtlvm.erased=kvm-b-3:4194304", "vg_san/vm1")
	require.NoError(t, err)
	run(api.CopyArgs{Source: "vg_two/q", Destination: "vg_san/vm1", Overwrite: true})
	r.SourceIntact()
	require.NoError(t, r.B.Virt.Destroy(ctx, "vm1"))
	v := r.MustAsk(r.A, api.KindVolumeErase, api.EraseArgs{Volume: "vg_san/vm1"}).End()
	require.Equal(t, command.Verdict{Outcome: command.Done, Reason: "erased vg_san/vm1 (8.00 MiB)"}, v)

	// As it is said, it is done.
	run(api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_two/q", Overwrite: true, Format: "raw"})
	assert.Equal(t, []string{"virtlvm.command=kvm-a-7"}, r.Tags("vg_two/q"))
}

// A half-erased volume that was to be written over is erased from its beginning.
func TestVolumeCopyOfAnErasedFails(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.NewWithOldVolume(r)
	_, err := r.A.Run("lvchange", "--addtag", "virtlvm.incomplete=kvm-b-3", "--addtag", "virtlvm.erased=kvm-b-3:4194304", "vg_san/old")
	require.NoError(t, err)
	r.Jobs["kvm-a"].StartError = func(string) (bool, error) { return false, api.NewError(api.KindInternal, "no bus") }
	v := r.MustAsk(r.A, api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_san/old", Overwrite: true}).End()
	require.Equal(t, command.NotDone, v.Outcome, v.Reason)
	assert.Equal(t, []string{"virtlvm.incomplete=kvm-b-3"}, r.Tags("vg_san/old"), "no guest can start from it")
	r.Jobs["kvm-a"].StartError = nil
	v = r.MustAsk(r.A, api.KindVolumeErase, rig.EraseArgs).End()
	require.Equal(t, command.Verdict{Outcome: command.Done, Reason: "erased vg_san/old (8.00 MiB)"}, v)
	r.Zeros(rig.Size)
}

func TestVolumeCopyOverATemplate(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_san", "base", rig.Size)
	r.AddVolume("vg_two", "child", rig.Size)
	v, err := r.A.Engine().Lookup(ctx, "vg_san/base")
	require.NoError(t, err)
	_, err = r.A.Run("lvchange", "--addtag", model.TagBacking+v.ID.LV, "vg_two/child")
	require.NoError(t, err)
	_, err = r.Ask(r.A, api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_san/base", Overwrite: true})
	require.EqualError(t, err, "vg_san/base is a backing image of vg_two/child; first delete the overlays, or make them "+
		"independent with 'virtlvm volume flatten vg_two/child'")
}
