package volume

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

const mib = 1 << 20

// visibleSize is what a guest sees of the image on vg_two/q, which is active on host a.
func visibleSize(r *rig.Rig) int64 {
	r.T.Helper()
	i := domain.Inspector{Runner: r.A.LVM.Runner()}
	h, err := i.Inspect(ctx, domain.Source{Path: "/dev/vg_two/q", Format: "qcow2"})
	require.NoError(r.T, err)
	return h.Size
}

func TestVolumeResize(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	v := r.MustAsk(r.A, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: 4*mib + 1, Add: true}).End()
	assert.Equal(t, command.Verdict{Outcome: command.Done, Reason: "resized vg_san/vm1 to 16.00 MiB"}, v)
	assert.EqualValues(t, 16*mib, r.Size("vg_san/vm1"))
	assert.Equal(t, "off", r.State(r.A, "vg_san/vm1"), "as before")

	v = r.MustAsk(r.A, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: rig.Size, Shrink: true}).End()
	assert.Equal(t, command.Verdict{Outcome: command.Done, Reason: "resized vg_san/vm1 to 8.00 MiB"}, v)
	r.SourceIntact()
}

func TestVolumeResizeRunning(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	w := r.MustAsk(r.A, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: 3 * rig.Size})
	assert.Equal(t, "vm1", w.Command.Targets[1].Name)
	v := w.End()
	assert.Equal(t, command.Verdict{
		Outcome: command.Done, Reason: "resized vg_san/vm1 to 24.00 MiB; guest vm1 sees the new size on disk vda",
	}, v)
	assert.EqualValues(t, 3*rig.Size, r.Size("vg_san/vm1"))
	_, err := r.Ask(r.A, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: rig.Size, Shrink: true})
	require.EqualError(t, err, "cannot shrink vg_san/vm1 while guest vm1 is running; shut down the guest first")
	assert.Equal(t, "ex", r.State(r.A, "vg_san/vm1"))
	r.Released(r.A)

	// On another host it is not for us.
	_, err = r.Ask(r.B, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: 4 * rig.Size})
	require.ErrorContains(t, err, "vg_san/vm1 is held exclusively by kvm-a")
}

func TestVolumeResizeQcow2(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	require.Equal(t, command.Done, r.MustAsk(r.A, api.KindVolumeCreate,
		api.CreateArgs{Volume: "vg_two/q", Size: 6 * mib, Format: "qcow2"}).End().Outcome)
	resize := func(args api.ResizeArgs) command.Verdict {
		t.Helper()
		args.Volume = "vg_two/q"
		return r.MustAsk(r.A, api.KindVolumeResize, args).End()
	}
	// Off, and retained here.
	v := resize(api.ResizeArgs{Size: 10 * mib, Add: true})
	assert.Equal(t, "resized the disk on vg_two/q to 16.00 MiB (the volume has 20.00 MiB)", v.Reason)
	assert.EqualValues(t, 16*mib, visibleSize(r))
	assert.Equal(t, "ex", r.State(r.A, "vg_two/q"), "still")
	_, err := r.Ask(r.A, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_two/q", Size: 8 * mib})
	require.EqualError(t, err,
		"shrinking vg_two/q from 16.00 MiB to 8.00 MiB discards the data at its end; specify --shrink if the guest no longer uses that space")
	v = resize(api.ResizeArgs{Size: 8 * mib, Shrink: true})
	// What the guest keeps may lie anywhere on the volume, also at its end.
	assert.Equal(t, "resized the disk on vg_two/q to 8.00 MiB (the volume has 20.00 MiB)", v.Reason)
	assert.EqualValues(t, 20*mib, r.Size("vg_two/q"))
	assert.EqualValues(t, 8*mib, visibleSize(r))

	// Running.
	cluster.Define(t, r.A, "vm2", 2, cluster.Disk{Path: "/dev/vg_two/q", Format: "qcow2"})
	require.NoError(t, r.A.Virt.Start(ctx, "vm2"))
	cluster.AwaitSettled(t, r.A)
	v = resize(api.ResizeArgs{Size: 1, Add: true})
	assert.Equal(t, "resized the disk on vg_two/q to 8.00 MiB (the volume has 20.00 MiB); guest vm2 sees the new size on disk vda", v.Reason)
	v = resize(api.ResizeArgs{Size: 32 * mib})
	assert.Equal(t, "resized the disk on vg_two/q to 32.00 MiB (the volume has 36.00 MiB); guest vm2 sees the new size on disk vda", v.Reason)
	assert.EqualValues(t, 32*mib, visibleSize(r))

	// Inactive: the header is read without activating the volume.
	require.NoError(t, r.A.Virt.Destroy(ctx, "vm2"))
	_, err = r.Ask(r.A, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_two/q", Size: mib, Add: true})
	require.NoError(t, err)
	_, err = r.Ask(r.A, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_two/q", Size: mib})
	require.ErrorContains(t, err, "shrinking vg_two/q from 32.00 MiB to 1.00 MiB")
	assert.EqualValues(t, 36*mib, r.Size("vg_two/q"))
	assert.Equal(t, "off", r.State(r.A, "vg_two/q"))
}

func TestVolumeResizeCrashes(t *testing.T) {
	suite.Sweep(t)
	grow := api.ResizeArgs{Volume: "vg_san/vm1", Size: 2 * rig.Size}
	t.Run("running", func(t *testing.T) {
		rig.EachCrash(t, (*rig.Rig).StartVM1, func(t *testing.T, r *rig.Rig) {
			v := r.MustAsk(r.A, api.KindVolumeResize, grow).End()
			require.Equal(t, command.Verdict{
				Outcome: command.Done, Reason: "resized vg_san/vm1 to 16.00 MiB; guest vm1 sees the new size on disk vda",
			}, v)
			require.EqualValues(t, 2*rig.Size, r.Size("vg_san/vm1"))
			require.Equal(t, "ex", r.State(r.A, "vg_san/vm1"))
			r.Released(r.A)
		})
	})
	t.Run("off", func(t *testing.T) {
		rig.EachCrash(t, func(*rig.Rig) {}, func(t *testing.T, r *rig.Rig) {
			w := r.MustAsk(r.A, api.KindVolumeResize, grow)
			w.Restart = func() { w.Host.StartDaemon(); w.Cancel("operator uid 1: not any more") }
			v := w.End()
			if v.Outcome == command.NotDone {
				require.Equal(t, "cannot resize vg_san/vm1: it was cancelled: operator uid 1: not any more", v.Reason)
				require.EqualValues(t, rig.Size, r.Size("vg_san/vm1"))
			} else {
				require.EqualValues(t, 2*rig.Size, r.Size("vg_san/vm1"))
			}
			require.Equal(t, "off", r.State(r.A, "vg_san/vm1"))
			r.Released(r.A)
		})
	})
	t.Run("smaller", func(t *testing.T) {
		rig.EachCrash(t, func(*rig.Rig) {}, func(t *testing.T, r *rig.Rig) {
			v := r.MustAsk(r.A, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: rig.Size / 2, Shrink: true}).End()
			want := map[command.Outcome]int64{command.Done: rig.Size / 2, command.NotDone: rig.Size}[v.Outcome]
			require.Equal(t, want, r.Size("vg_san/vm1"), v.Reason)
			require.Equal(t, "off", r.State(r.A, "vg_san/vm1"))
			r.Released(r.A)
		})
	})
}

// What size an image has only the image says: its volume stays as it is.
func TestVolumeResizeQcow2Crashes(t *testing.T) {
	suite.Sweep(t)
	for _, cancelled := range []bool{false, true} {
		rig.EachCrash(t, func(r *rig.Rig) {
			require.Equal(t, command.Done, r.MustAsk(r.A, api.KindVolumeCreate,
				api.CreateArgs{Volume: "vg_two/q", Size: 8 * mib, Format: "qcow2"}).End().Outcome)
			r.Asked = 0
		}, func(t *testing.T, r *rig.Rig) {
			w := r.MustAsk(r.A, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_two/q", Size: 4 * mib, Shrink: true})
			if cancelled {
				w.Restart = func() { w.Host.StartDaemon(); w.Cancel("operator uid 1: not any more") }
			}
			v := w.End()
			r.Released(r.A)
			_, err := r.A.Engine().Acquire(ctx, activation.Owner{Key: "kvm-a-9"}, "vg_two/q", model.RoleWritable)
			require.NoError(t, err)
			want := map[command.Outcome]int64{command.Done: 4 * mib, command.NotDone: 8 * mib}[v.Outcome]
			require.Equal(t, want, visibleSize(r), "killed at %s: %s", r.Kill.Hit, v.Reason)
		})
	}
}

func TestVolumeResizeFails(t *testing.T) {
	suite.Ordinary(t)
	grow := api.ResizeArgs{Volume: "vg_san/vm1", Size: 2 * rig.Size}
	t.Run("LVM refuses", func(t *testing.T) {
		r := rig.New(t)
		r.StartVM1()
		cluster.AddFault(t, r.Cluster, san.Fault{
			Kind: san.FaultExit, Tool: "lvextend", Stderr: "  Insufficient free space: 2 extents needed, but only 1 available\n",
		})
		v := r.MustAsk(r.A, api.KindVolumeResize, grow).End()
		assert.Equal(t, command.NotDone, v.Outcome)
		assert.Equal(t, "cannot resize vg_san/vm1: Insufficient free space: 2 extents needed, but only 1 available", v.Reason)
		assert.EqualValues(t, rig.Size, r.Size("vg_san/vm1"))
		assert.Equal(t, "ex", r.State(r.A, "vg_san/vm1"))
	})
	t.Run("libvirt does not answer", func(t *testing.T) {
		r := rig.New(t)
		r.StartVM1()
		r.Unresponsive.Store(true)
		w := r.MustAsk(r.A, api.KindVolumeResize, grow)
		tries := 0
		w.Tick = func(command.Status) {
			if tries++; tries == 3 {
				r.Unresponsive.Store(false)
			}
		}
		assert.Equal(t, command.Done, w.End().Outcome)
		assert.Equal(t, 3, tries)
	})
	t.Run("the guest ends on the way", func(t *testing.T) {
		r := rig.New(t)
		r.StartVM1()
		w := r.MustAsk(r.A, api.KindVolumeResize, grow)
		require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
		assert.Equal(t, "resized vg_san/vm1 to 16.00 MiB", w.End().Reason)
		assert.Equal(t, "off", r.State(r.A, "vg_san/vm1"))
	})
}

// A volume has grown between the look of a command and its turn: what was to grow is not cut.
func TestVolumeResizeOfAnotherSize(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	w := activation.Owner{Key: "kvm-a-7"}
	v, err := r.A.Engine().Acquire(ctx, w, "vg_san/vm1", model.RoleWritable)
	require.NoError(t, err)
	out, err := r.A.Run("lvextend", "-L", "24m", "vg_san/vm1")
	require.NoError(t, err, out)
	err = r.A.Engine().Resize(ctx, w, v, 2*rig.Size)
	assert.Equal(t, api.KindUnknown, api.KindOf(err), "looked at again: %v", err)
	assert.EqualValues(t, 3*rig.Size, r.Size("vg_san/vm1"))
}

func TestVolumeResizeRefuses(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Template(san.Qcow2Image(3<<20, "", ""))
	require.Equal(t, command.Done, r.MustAsk(r.A, api.KindVolumeCreate,
		api.CreateArgs{Volume: "vg_two/child", Backing: "vg_san/base"}).End().Outcome)
	r.AddVolume("vg_san", "old", rig.Size)
	_, err := r.A.Run("lvchange", "--addtag", model.TagSuperseded, "vg_san/old")
	require.NoError(t, err)
	for _, tt := range []struct {
		args api.ResizeArgs
		want string
	}{
		{api.ResizeArgs{Volume: "vg_san/none", Size: 1}, "volume none does not exist in volume group vg_san"},
		{api.ResizeArgs{Volume: "vg_plain/plain", Size: 1}, "volume group vg_plain is not managed by virtlvm (lock type none)"},
		{api.ResizeArgs{Volume: "vg_san/vm1"}, "invalid size of 0 bytes; the size must be positive and at most 4 EiB"},
		{api.ResizeArgs{Volume: "vg_san/vm1", Size: -1, Add: true}, "invalid size of -1 bytes; the size must be positive"},
		{
			api.ResizeArgs{Volume: "vg_san/vm1", Size: 1 << 62, Add: true},
			"invalid size of 4611686018427387904 bytes; the size must be positive and at most 4 EiB",
		},
		{api.ResizeArgs{Volume: "vg_san/vm1", Size: rig.Size - 1}, "the size of vg_san/vm1 is already 8.00 MiB"},
		{
			api.ResizeArgs{Volume: "vg_san/vm1", Size: 1},
			"shrinking vg_san/vm1 from 8.00 MiB to 4.00 MiB discards the data at its end; specify --shrink if the guest no longer uses that space",
		},
		{api.ResizeArgs{Volume: "vg_san/vm1", Size: 1 << 50}, "not enough free space in volume group vg_san"},
		{api.ResizeArgs{Volume: "vg_san/base", Size: 2 * rig.Size}, "vg_san/base is a backing image of vg_two/child"},
		{api.ResizeArgs{Volume: "vg_san/old", Size: 2 * rig.Size}, "vg_san/old is outdated: a move"},
		{api.ResizeArgs{Volume: "vg_two/child", Size: 2 * rig.Size, Format: "raw"}, "vg_two/child is qcow2, not raw"},
	} {
		_, err := r.Ask(r.A, api.KindVolumeResize, tt.args)
		assert.ErrorContains(t, err, tt.want, "%+v", tt.args)
	}
	// Its content is frozen in the image of its guest's memory.
	saved := r.B.Dir + "/var/lib/libvirt/qemu/save"
	require.NoError(t, os.MkdirAll(saved, 0o755))
	require.NoError(t, os.WriteFile(saved+"/vm1.save", nil, 0o600))
	_, err = r.Ask(r.A, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: 2 * rig.Size})
	require.ErrorContains(t, err, "vg_san/vm1 is a disk of guest vm1, which is defined on kvm-b and has a managed-save image there")
}
