package guest

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// Only the definition says that a disk is an image, as of every guest that was made before virtlvm came.
func TestImageByDefinitionAlone(t *testing.T) {
	suite.Ordinary(t)
	shrink := api.ResizeArgs{Volume: "vg_san/vm1", Size: rig.Size / 4, Shrink: true}
	for name, on := range map[string]string{"here": "kvm-a", "on another host": "kvm-b"} {
		t.Run("made smaller, defined "+name, func(t *testing.T) {
			r := rig.New(t)
			r.Image("vg_san/vm1")
			for _, h := range r.Cluster.Hosts {
				rig.Undefine(t, h)
			}
			cluster.Define(t, r.Cluster.Hosts[on], "vm1", 1, cluster.Disk{Path: "vm1", Format: "qcow2"})
			if w, err := r.Ask(r.A, api.KindVolumeResize, shrink); err == nil {
				w.End()
			}
			assert.Len(t, r.Content("vg_san/vm1"), rig.Size, "its clusters lie anywhere")
		})
	}
	t.Run("two definitions that differ", func(t *testing.T) {
		r := rig.New(t)
		cluster.Define(t, r.B, "vm1", 1, cluster.Disk{Path: "vm1", Format: "qcow2"})
		_, err := r.Ask(r.A, api.KindVolumeResize, shrink)
		require.EqualError(t, err, "vg_san/vm1 is raw according to guest vm1 on kvm-a, but qcow2 according to guest vm1 on kvm-b; "+
			"correct one of them, or specify the format")
		v := r.MustAsk(r.A, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: 2 * rig.Size, Format: "raw"}).End()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
	})
	t.Run("a copy that was made by hand", func(t *testing.T) {
		r := rig.New(t)
		r.Image("vg_san/vm1")
		r.AddVolume("vg_two", "monday", rig.Size)
		r.Image("vg_two/monday")
		for _, h := range r.Cluster.Hosts {
			cluster.Define(t, h, "vm1", 1, cluster.Disk{Path: "vm1", Format: "qcow2"})
		}
		back := api.CopyArgs{Source: "vg_two/monday", Destination: "vg_san/vm1", Overwrite: true}
		_, err := r.Ask(r.A, api.KindVolumeCopy, back)
		require.ErrorContains(t, err, "the format of vg_two/monday is not declared: specify --from-format raw")
		back.Format = "raw"
		v := r.MustAsk(r.A, api.KindVolumeCopy, back).End()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.Equal(t, r.Content("vg_two/monday"), r.Content("vg_san/vm1"))
	})
	t.Run("converted", func(t *testing.T) {
		r := rig.New(t)
		r.Image("vg_san/vm1")
		cluster.Define(t, r.A, "vm1", 1, cluster.Disk{Path: "vm1", Format: "qcow2"})
		rig.Undefine(t, r.B)
		for kind, args := range map[string]any{
			api.KindVolumeSnapshot: api.SnapshotArgs{Volume: "vg_san/vm1", To: "vg_two/snap", ToFormat: "raw"},
			api.KindVolumeCopy:     api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_two/copy", ToFormat: "raw"},
		} {
			v := r.MustAsk(r.A, kind, args).End()
			require.Equal(t, command.Done, v.Outcome, v.Reason)
		}
		for _, name := range []string{"vg_two/snap", "vg_two/copy"} {
			assert.NotContains(t, string(r.Content(name)[:4]), "QFI", "what the guest sees")
		}
	})
	t.Run("restored", func(t *testing.T) {
		r := rig.New(t)
		r.Image("vg_san/vm1")
		for _, h := range r.Cluster.Hosts {
			cluster.Define(t, h, "vm1", 1, cluster.Disk{Path: "vm1", Format: "qcow2"})
		}
		v := r.MustAsk(r.A, api.KindVolumeSnapshot, api.SnapshotArgs{Volume: "vg_san/vm1", To: "vg_two/monday"}).End()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
		require.Equal(t, []string{"virtlvm.command=kvm-a-7", "virtlvm.format=qcow2"}, r.Tags("vg_two/monday"))
		v = r.MustAsk(r.A, api.KindVolumeCopy, api.CopyArgs{Source: "vg_two/monday", Destination: "vg_san/vm1", Overwrite: true}).End()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.Equal(t, "QFI\xfb", string(r.Content("vg_san/vm1")[:4]))
	})
	t.Run("detached and attached again", func(t *testing.T) {
		r := rig.New(t)
		r.AddVolume("vg_san", "data", rig.Size)
		r.Image("vg_san/data")
		cluster.Define(t, r.A, "vm1", 1, cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "data", Format: "qcow2"})
		r.StartVM1()
		for _, tt := range []struct {
			kind string
			args any
		}{
			{api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb", Live: true, Config: true}},
			{api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/data", Live: true, Config: true}},
		} {
			v := r.MustAsk(r.A, tt.kind, tt.args).End()
			require.Equal(t, command.Done, v.Outcome, v.Reason)
		}
		assert.Equal(t, "qcow2", r.Definition().Disks[1].Source.Format)
	})
}

// A guest that is still defined elsewhere with a volume that was moved must not start from what is copied there next.
func TestSupersededAndStillNamed(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_san", "monday", rig.Size)
	require.Equal(t, command.Done, r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs).End().Outcome)
	cluster.Define(t, r.B, "vm1", 1, cluster.Disk{Path: "vm1"}) // an outdated definition
	over := api.CopyArgs{Source: "vg_san/monday", Destination: "vg_san/vm1", Overwrite: true}
	_, err := r.Ask(r.A, api.KindVolumeCopy, over)
	require.ErrorContains(t, err,
		"vg_san/vm1 was moved elsewhere, and vg_san/vm1 is a disk of guest vm1, which is defined on kvm-b: change that definition first")
	require.ErrorContains(t, r.B.Virt.Start(ctx, "vm1"), "virtlvm.superseded")
	rig.Undefine(t, r.B)
	assert.Equal(t, command.Done, r.MustAsk(r.A, api.KindVolumeCopy, over).End().Outcome)
	assert.Empty(t, r.Tags("vg_san/vm1"))
}

// A snapshot of what was moved away would be as old for ever.
func TestSnapshotOfASuperseded(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	require.Equal(t, command.Done, r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs).End().Outcome)
	_, err := r.Ask(r.A, api.KindVolumeSnapshot, api.SnapshotArgs{Volume: "vg_san/vm1", To: "vg_san/snap"})
	require.ErrorContains(t, err, "moved to another volume")
}

// A guest that does not let go of a disk migrates with it.
func TestGuestDetachAndItMigrates(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.WithData(r)
	require.Equal(t, command.Done, r.MustAsk(r.A, api.KindGuestAttach, rig.AttachArgs).End().Outcome)
	r.IgnoresDetach = true
	w := r.MustAsk(r.A, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb", Live: true})
	w.Command.Created = r.A.Now()
	w.Tries(1)
	require.NoError(t, fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", fakevirt.MigrateOptions{}))
	v := w.End()
	assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "guest vm1 is no longer running on kvm-a and may have migrated with disk vdb: vg_two/data is held")
}

// It is shut down, since it does not let go: its definition follows.
func TestGuestDetachAndItEnds(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.WithData(r)
	require.Equal(t, command.Done, r.MustAsk(r.A, api.KindGuestAttach, rig.AttachArgs).End().Outcome)
	r.IgnoresDetach = true
	w := r.MustAsk(r.A, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb", Live: true, Config: true})
	w.Command.Created = r.A.Now()
	w.Tries(1)
	require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
	v := w.End()
	assert.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Len(t, r.Definition().Disks, 1)
}

// The disk is detached even if its volume cannot be tagged.
func TestGuestDetachImageWithoutTags(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_san", "data", rig.Size)
	r.Image("vg_san/data")
	cluster.Define(t, r.A, "vm1", 1, cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "data", Format: "qcow2"})
	r.StartVM1()
	cluster.AddFault(t, r.Cluster, san.Fault{
		Kind: san.FaultExit, Tool: "lvchange", Match: "--addtag", ExitCode: 5, Stderr: "  Cannot change VG vg_san while PVs are missing.\n",
	})
	v := r.MustAsk(r.A, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb", Live: true, Config: true}).End()
	assert.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "could not be tagged: specify '--format qcow2'")
}
