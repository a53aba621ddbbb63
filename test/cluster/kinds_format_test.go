package cluster

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// Only the definition says that a disk is an image, as of every guest that was made before virtlvm came.
func TestImageByDefinitionAlone(t *testing.T) {
	suite.Ordinary(t)
	shrink := api.ResizeArgs{Volume: "vg_san/vm1", Size: rigSize / 4, Shrink: true}
	for name, on := range map[string]string{"here": "kvm-a", "on another host": "kvm-b"} {
		t.Run("made smaller, defined "+name, func(t *testing.T) {
			r := newRig(t)
			r.image("vg_san/vm1")
			for _, h := range r.c.Hosts {
				undefine(t, h)
			}
			define(t, r.c.Hosts[on], "vm1", 1, Disk{Path: "vm1", Format: "qcow2"})
			if w, err := r.ask(r.a, api.KindVolumeResize, shrink); err == nil {
				w.end()
			}
			assert.Len(t, r.content("vg_san/vm1"), rigSize, "its clusters lie anywhere")
		})
	}
	t.Run("two definitions that differ", func(t *testing.T) {
		r := newRig(t)
		define(t, r.b, "vm1", 1, Disk{Path: "vm1", Format: "qcow2"})
		_, err := r.ask(r.a, api.KindVolumeResize, shrink)
		require.EqualError(t, err, "vg_san/vm1 is raw according to guest vm1 on kvm-a, but qcow2 according to guest vm1 on kvm-b; correct one of them, or specify the format")
		v := r.mustAsk(r.a, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: 2 * rigSize, Format: "raw"}).end()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
	})
	t.Run("a copy that was made by hand", func(t *testing.T) {
		r := newRig(t)
		r.image("vg_san/vm1")
		r.volume("vg_two", "monday", rigSize)
		r.image("vg_two/monday")
		for _, h := range r.c.Hosts {
			define(t, h, "vm1", 1, Disk{Path: "vm1", Format: "qcow2"})
		}
		back := api.CopyArgs{Source: "vg_two/monday", Destination: "vg_san/vm1", Overwrite: true}
		_, err := r.ask(r.a, api.KindVolumeCopy, back)
		require.ErrorContains(t, err, "the format of vg_two/monday is not declared: specify --from-format raw")
		back.Format = "raw"
		v := r.mustAsk(r.a, api.KindVolumeCopy, back).end()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.Equal(t, r.content("vg_two/monday"), r.content("vg_san/vm1"))
	})
	t.Run("converted", func(t *testing.T) {
		r := newRig(t)
		r.image("vg_san/vm1")
		define(t, r.a, "vm1", 1, Disk{Path: "vm1", Format: "qcow2"})
		undefine(t, r.b)
		for kind, args := range map[string]any{
			api.KindVolumeSnapshot: api.SnapshotArgs{Volume: "vg_san/vm1", To: "vg_two/snap", ToFormat: "raw"},
			api.KindVolumeCopy:     api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_two/copy", ToFormat: "raw"},
		} {
			v := r.mustAsk(r.a, kind, args).end()
			require.Equal(t, command.Done, v.Outcome, v.Reason)
		}
		for _, name := range []string{"vg_two/snap", "vg_two/copy"} {
			assert.NotContains(t, string(r.content(name)[:4]), "QFI", "what the guest sees")
		}
	})
	t.Run("restored", func(t *testing.T) {
		r := newRig(t)
		r.image("vg_san/vm1")
		for _, h := range r.c.Hosts {
			define(t, h, "vm1", 1, Disk{Path: "vm1", Format: "qcow2"})
		}
		v := r.mustAsk(r.a, api.KindVolumeSnapshot, api.SnapshotArgs{Volume: "vg_san/vm1", To: "vg_two/monday"}).end()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
		require.Equal(t, []string{"virtlvm.command=kvm-a-7", "virtlvm.format=qcow2"}, r.tags("vg_two/monday"))
		v = r.mustAsk(r.a, api.KindVolumeCopy, api.CopyArgs{Source: "vg_two/monday", Destination: "vg_san/vm1", Overwrite: true}).end()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.Equal(t, "QFI\xfb", string(r.content("vg_san/vm1")[:4]))
	})
	t.Run("detached and attached again", func(t *testing.T) {
		r := newRig(t)
		r.volume("vg_san", "data", rigSize)
		r.image("vg_san/data")
		define(t, r.a, "vm1", 1, Disk{Path: "vm1"}, Disk{Path: "data", Format: "qcow2"})
		r.startVM1()
		for _, tt := range []struct {
			kind string
			args any
		}{
			{api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb", Live: true, Config: true}},
			{api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/data", Live: true, Config: true}},
		} {
			v := r.mustAsk(r.a, tt.kind, tt.args).end()
			require.Equal(t, command.Done, v.Outcome, v.Reason)
		}
		assert.Equal(t, "qcow2", r.definition().Disks[1].Source.Format)
	})
}

// A guest that is still defined elsewhere with a volume that was moved must not start from what is copied there next.
func TestSupersededAndStillNamed(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.volume("vg_san", "monday", rigSize)
	require.Equal(t, command.Done, r.mustAsk(r.a, api.KindVolumeMove, moveArgs).end().Outcome)
	define(t, r.b, "vm1", 1, Disk{Path: "vm1"}) // an outdated definition
	over := api.CopyArgs{Source: "vg_san/monday", Destination: "vg_san/vm1", Overwrite: true}
	_, err := r.ask(r.a, api.KindVolumeCopy, over)
	require.ErrorContains(t, err, "vg_san/vm1 was moved elsewhere, and vg_san/vm1 is a disk of guest vm1, which is defined on kvm-b: change that definition first")
	require.ErrorContains(t, r.b.Virt.Start(ctx, "vm1"), "virtlvm.superseded")
	undefine(t, r.b)
	assert.Equal(t, command.Done, r.mustAsk(r.a, api.KindVolumeCopy, over).end().Outcome)
	assert.Empty(t, r.tags("vg_san/vm1"))
}

// A snapshot of what was moved away would be as old for ever.
func TestSnapshotOfASuperseded(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	require.Equal(t, command.Done, r.mustAsk(r.a, api.KindVolumeMove, moveArgs).end().Outcome)
	_, err := r.ask(r.a, api.KindVolumeSnapshot, api.SnapshotArgs{Volume: "vg_san/vm1", To: "vg_san/snap"})
	require.ErrorContains(t, err, "moved to another volume")
}

// A guest that does not let go of a disk migrates with it.
func TestGuestDetachAndItMigrates(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	withData(r)
	require.Equal(t, command.Done, r.mustAsk(r.a, api.KindGuestAttach, attachArgs).end().Outcome)
	r.ignoresDetach = true
	w := r.mustAsk(r.a, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb", Live: true})
	w.c.Created = r.a.now()
	w.tries(1)
	require.NoError(t, fakevirt.Migrate(ctx, r.a.Virt, r.b.Virt, "vm1", fakevirt.MigrateOptions{}))
	v := w.end()
	assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "guest vm1 is no longer running on kvm-a and may have migrated with disk vdb: vg_two/data is held")
}

// It is shut down, since it does not let go: its definition follows.
func TestGuestDetachAndItEnds(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	withData(r)
	require.Equal(t, command.Done, r.mustAsk(r.a, api.KindGuestAttach, attachArgs).end().Outcome)
	r.ignoresDetach = true
	w := r.mustAsk(r.a, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb", Live: true, Config: true})
	w.c.Created = r.a.now()
	w.tries(1)
	require.NoError(t, r.a.Virt.Destroy(ctx, "vm1"))
	v := w.end()
	assert.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Len(t, r.definition().Disks, 1)
}

// Where the volume cannot be tagged the disk goes all the same.
func TestGuestDetachImageWithoutTags(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.volume("vg_san", "data", rigSize)
	r.image("vg_san/data")
	define(t, r.a, "vm1", 1, Disk{Path: "vm1"}, Disk{Path: "data", Format: "qcow2"})
	r.startVM1()
	fault(t, r.c, san.Fault{Kind: san.FaultExit, Tool: "lvchange", Match: "--addtag", ExitCode: 5, Stderr: "  Cannot change VG vg_san while PVs are missing.\n"})
	v := r.mustAsk(r.a, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb", Live: true, Config: true}).end()
	assert.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "could not be tagged: specify '--format qcow2'")
}
