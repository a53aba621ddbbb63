package volume

import (
	"os"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/job"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// copied: the copy is complete, held by nobody, and says so.
func copied(r *rig.Rig, dst string) {
	r.T.Helper()
	require.Equal(r.T, rig.Pattern(), r.Content(dst)[:rig.Size])
	require.Equal(r.T, []string{"virtlvm.command=kvm-a-7"}, r.Tags(dst))
	require.Equal(r.T, "off", r.State(r.A, dst))
	r.Released(r.A)
}

func TestVolumeCopy(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	w := r.MustAsk(r.A, api.KindVolumeCopy, rig.CopyArgs)
	assert.Equal(t, []command.Target{
		{Volume: w.Command.Targets[0].Volume, Name: "vg_san/vm1", Shared: true},
		{Volume: model.VolumeID{VG: "vg_two", LV: "name copy"}, Name: "vg_two/copy"},
	}, w.Command.Targets)
	held := false
	r.Jobs["kvm-a"].Gate = func(string, int) {
		held = true
		assert.Equal(t, "ex", r.A.Mode("vm1"))
		assert.Equal(t, "ex", r.A.LVM.LockMode("vg_two", "copy"))
		err := r.B.Virt.Start(ctx, "vm1")
		assert.ErrorContains(t, err, "vg_san/vm1 is held exclusively by kvm-a")
		err = r.A.Virt.Start(ctx, "vm1")
		assert.ErrorContains(t, err, "vg_san/vm1 is held on this host (kvm-a) by command kvm-a-7")
		_, err = r.A.Engine().Deactivate(ctx, api.VolumeRequest{Volume: "vg_san/vm1"}, "operator")
		assert.ErrorContains(t, err, "vg_san/vm1 is used on this host by command kvm-a-7; wait for the command to finish, or cancel it")
	}
	v := w.End()
	assert.Equal(t, command.Verdict{Outcome: command.Done, Reason: "vg_two/copy is a verified copy of vg_san/vm1"}, v)
	assert.True(t, held)
	copied(r, "vg_two/copy")
	r.SourceIntact()
	assert.Equal(t, command.Done, w.End().Outcome, "asked again")

	out, err := r.B.Run("lvs", "--noheadings", "-o", "lv_size", "--units", "b", "vg_two/copy")
	require.NoError(t, err)
	assert.Contains(t, out, "8388608B")
}

func TestVolumeCopyCrashes(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, func(*rig.Rig) {}, func(t *testing.T, r *rig.Rig) {
		v := r.MustAsk(r.A, api.KindVolumeCopy, rig.CopyArgs).End()
		if v.Outcome == command.Done {
			copied(r, "vg_two/copy")
		} else {
			// Killed before the job was started.
			require.Zero(t, r.Jobs["kvm-a"].Begun(), v.Reason)
			require.False(t, r.Exists("vg_two/copy"), v.Reason)
			r.Released(r.A)
		}
		require.LessOrEqual(t, r.Jobs["kvm-a"].Begun(), 1)
		r.SourceIntact()
	})
}

// The copy fails, as where the disk is full or broken: what was made goes.
func TestVolumeCopyFails(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, func(*rig.Rig) {}, func(t *testing.T, r *rig.Rig) {
		cluster.AddFault(t, r.Cluster, san.Fault{
			Kind: san.FaultExit, Tool: "qemu-img", Match: "convert", ExitCode: 1,
			Stderr: "qemu-img: error while writing at byte 4096: No space left on device\n",
		})
		v := r.MustAsk(r.A, api.KindVolumeCopy, rig.CopyArgs).End()
		require.Equal(t, command.NotDone, v.Outcome)
		if r.Jobs["kvm-a"].Begun() == 1 {
			require.Equal(t,
				"cannot copy vg_san/vm1 to vg_two/copy: qemu-img: error while writing at byte 4096: No space left on device (exit code 1)", v.Reason)
		}
		require.False(t, r.Exists("vg_two/copy"))
		r.Released(r.A)
		r.SourceIntact()
	})
}

func TestVolumeCopyCancelled(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, func(*rig.Rig) {}, func(t *testing.T, r *rig.Rig) {
		cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultHang, Tool: "qemu-img", Match: "convert"})
		w := r.MustAsk(r.A, api.KindVolumeCopy, rig.CopyArgs)
		w.Tick = func(command.Status) { w.Cancel("operator uid 0") }
		v := w.End()
		require.Equal(t, command.NotDone, v.Outcome)
		if r.Jobs["kvm-a"].Begun() == 1 {
			require.Equal(t, "cannot copy vg_san/vm1 to vg_two/copy: it was cancelled: operator uid 0", v.Reason)
		}
		require.False(t, r.Exists("vg_two/copy"))
		r.Released(r.A)
		r.SourceIntact()
	})
}

// What reads differently from what was written is not a copy.
func TestVolumeCopyDiffers(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Jobs["kvm-a"].Gate = func(_ string, step int) {
		if step == 2 {
			f, err := os.OpenFile(r.Data("vg_two/copy"), os.O_WRONLY, 0)
			assert.NoError(t, err)
			_, err = f.WriteAt([]byte{0xff}, 4096)
			assert.NoError(t, err)
			assert.NoError(t, f.Close())
		}
	}
	v := r.MustAsk(r.A, api.KindVolumeCopy, rig.CopyArgs).End()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Equal(t, "cannot copy vg_san/vm1 to vg_two/copy: Content mismatch at offset 4096! (exit code 1)", v.Reason)
	assert.False(t, r.Exists("vg_two/copy"))
	r.SourceIntact()
}

// The unit was killed, or the host rebooted: two samples of a copy that does not go on are
// one that has vanished.
func TestVolumeCopyVanishes(t *testing.T) {
	suite.Ordinary(t)
	for _, why := range []job.Why{job.Lost, job.Rebooted} {
		t.Run(string(why), func(t *testing.T) {
			r := rig.New(t)
			cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultHang, Tool: "qemu-img", Match: "convert"})
			w := r.MustAsk(r.A, api.KindVolumeCopy, rig.CopyArgs)
			polls := 0
			w.Tick = func(s command.Status) {
				if polls++; polls < 3 {
					assert.Equal(t, command.Running, s.State)
					return
				}
				r.Jobs["kvm-a"].Lose("kvm-a-7", why)
				if why == job.Rebooted && polls == 3 {
					r.Jobs["kvm-a"].Wait()
					r.A.PowerCut()
					r.BootA()
				}
			}
			v := w.End()
			assert.Equal(t, command.NotDone, v.Outcome)
			assert.Equal(t, "cannot copy vg_san/vm1 to vg_two/copy: "+string(why), v.Reason)
			assert.False(t, r.Exists("vg_two/copy"))
			r.SourceIntact()
		})
	}
}

// A start that systemd carries out late, after its failure was taken for one, does nothing.
func TestVolumeCopyStartedLate(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Jobs["kvm-a"].StartError = func(string) (bool, error) {
		return true, api.NewError(api.KindUnknown, "systemd has not said in time that it is started")
	}
	v := r.MustAsk(r.A, api.KindVolumeCopy, rig.CopyArgs).End()
	r.Jobs["kvm-a"].Late()
	r.Jobs["kvm-a"].Wait()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Equal(t, "cannot copy vg_san/vm1 to vg_two/copy: systemd has not said in time that it is started", v.Reason)
	assert.Zero(t, r.Jobs["kvm-a"].Begun())
	assert.False(t, r.Exists("vg_two/copy"))
	r.SourceIntact()
}

// A destination that was there is never removed; while its content is neither the old nor
// the new one it carries a tag, and no guest is started from it.
func TestVolumeCopyOverwrites(t *testing.T) {
	suite.Ordinary(t)
	args := api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_san/vm2", Overwrite: true}
	withDestination := func(t *testing.T, size int64) *rig.Rig {
		r := rig.New(t)
		r.AddVolume("vg_san", "vm2", size)
		cluster.Define(t, r.A, "vm2", 2, cluster.Disk{Path: "vm2"})
		return r
	}
	t.Run("larger", func(t *testing.T) {
		r := withDestination(t, 2*rig.Size)
		v := r.MustAsk(r.A, api.KindVolumeCopy, args).End()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.Equal(t, rig.Pattern(), r.Content("vg_san/vm2")[:rig.Size])
		assert.Empty(t, r.Tags("vg_san/vm2"))
		require.NoError(t, r.A.Virt.Start(ctx, "vm2"))
	})
	t.Run("too small", func(t *testing.T) {
		r := withDestination(t, rig.Size/2)
		_, err := r.Ask(r.A, api.KindVolumeCopy, args)
		require.EqualError(t, err, "vg_san/vm2 is too small (4.00 MiB, but 8.00 MiB required); "+
			"extend it with 'virtlvm volume resize vg_san/vm2 --size 8388608B'")
	})
	t.Run("fails half-way", func(t *testing.T) {
		r := withDestination(t, rig.Size)
		cluster.AddFault(t, r.Cluster, san.Fault{
			Kind: san.FaultExit, Tool: "qemu-img", Match: "convert", ExitCode: 1, Stderr: "qemu-img: Input/output error\n",
		})
		v := r.MustAsk(r.A, api.KindVolumeCopy, args).End()
		assert.Equal(t, command.NotDone, v.Outcome)
		assert.Contains(t, v.Reason,
			"Input/output error (exit code 1); vg_san/vm2 is partially overwritten and remains incomplete")
		assert.Equal(t, []string{"virtlvm.incomplete=kvm-a-7"}, r.Tags("vg_san/vm2"))
		err := r.A.Virt.Start(ctx, "vm2")
		require.ErrorContains(t, err, "vg_san/vm2 is incomplete: command kvm-a-7")
		assert.Equal(t, "off", r.State(r.A, "vg_san/vm2"))
		_, err = r.Ask(r.A, api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/vm2", Destination: "vg_two/x"})
		require.ErrorContains(t, err, "vg_san/vm2 is incomplete")

		// Once more, as it says.
		require.NoError(t, r.Cluster.SAN.ClearFaults())
		v = r.MustAsk(r.A, api.KindVolumeCopy, args).End()
		assert.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.Empty(t, r.Tags("vg_san/vm2"))
		require.NoError(t, r.A.Virt.Start(ctx, "vm2"))
	})
	t.Run("power cut", func(t *testing.T) {
		r := withDestination(t, rig.Size)
		w := r.MustAsk(r.A, api.KindVolumeCopy, args)
		// How far the job had come was not on the disk yet.
		r.Jobs["kvm-a"].Gate = func(id string, _ int) { r.Jobs["kvm-a"].Lose(id, job.Rebooted) }
		v := w.End()
		assert.Equal(t, command.NotDone, v.Outcome)
		assert.Contains(t, v.Reason, "vg_san/vm2 is partially overwritten")
		assert.Equal(t, []string{"virtlvm.incomplete=kvm-a-7"}, r.Tags("vg_san/vm2"))
		require.ErrorContains(t, r.A.Virt.Start(ctx, "vm2"), "vg_san/vm2 is incomplete")
	})
	t.Run("asked again", func(t *testing.T) {
		r := withDestination(t, rig.Size)
		// The host has lost its journal and its jobs half-way, and is asked once more by the host that had asked.
		out, err := r.A.Run("lvchange", "--addtag", "virtlvm.incomplete=kvm-a-7", "vg_san/vm2")
		require.NoError(t, err, out)
		r.Jobs["kvm-a"].StartError = func(string) (bool, error) { return false, api.NewError(api.KindInternal, "no bus") }
		v := r.MustAsk(r.A, api.KindVolumeCopy, args).End()
		assert.Equal(t, command.NotDone, v.Outcome)
		assert.Contains(t, v.Reason, "vg_san/vm2 is partially overwritten")
		require.ErrorContains(t, r.A.Virt.Start(ctx, "vm2"), "vg_san/vm2 is incomplete")
	})
	t.Run("never begins", func(t *testing.T) {
		r := withDestination(t, rig.Size)
		r.Jobs["kvm-a"].StartError = func(string) (bool, error) { return false, api.NewError(api.KindInternal, "no bus") }
		v := r.MustAsk(r.A, api.KindVolumeCopy, args).End()
		assert.Equal(t, command.Verdict{Outcome: command.NotDone, Reason: "cannot copy vg_san/vm1 to vg_san/vm2: no bus"}, v)
		assert.Empty(t, r.Tags("vg_san/vm2"))
		require.NoError(t, r.A.Virt.Start(ctx, "vm2"))
	})
}

func TestVolumeCopyFormats(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	v := r.MustAsk(r.A, api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_two/q", ToFormat: "qcow2"}).End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	head := r.Content("vg_two/q")[:4]
	assert.Equal(t, "QFI\xfb", string(head))
	v = r.MustAsk(r.A, api.KindVolumeCopy, api.CopyArgs{Source: "vg_two/q", Destination: "vg_two/raw", Format: "qcow2", ToFormat: "raw"}).End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Equal(t, rig.Pattern(), r.Content("vg_two/raw"))

	// An image that has another below it, and one that is none.
	require.NoError(t, os.WriteFile(r.Data("vg_two/q"), san.Qcow2Image(rig.Size, "/dev/vg_san/base", "raw"), 0o600))
	r.AddVolume("vg_san", "blank", rig.Size)
	for source, want := range map[string]string{
		"vg_two/q": "has the backing image /dev/vg_san/base", "vg_san/vm1": "is raw, not qcow2",
		"vg_san/blank": "the image header is missing or damaged",
	} {
		_, err := r.Ask(r.A, api.KindVolumeCopy, api.CopyArgs{Source: source, Destination: "vg_two/flat", Format: "qcow2", ToFormat: "raw"})
		require.ErrorContains(t, err, want)
	}
	assert.False(t, r.Exists("vg_two/flat"))
	r.SourceIntact()
}

func TestVolumeCopyRefuses(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_san", "vm2", rig.Size)
	for _, tt := range []struct {
		args api.CopyArgs
		want string
	}{
		{api.CopyArgs{Source: "vg_san/none", Destination: "vg_two/x"}, "volume none does not exist in volume group vg_san"},
		{api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_none/x"}, "volume group vg_none was not found on this host"},
		{
			api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_plain/x"},
			"volume group vg_plain is not managed by virtlvm (lock type none); see [scope] in virtlvm.toml",
		},
		{api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_san/vm1", Overwrite: true}, "vg_san/vm1 cannot be copied onto itself"},
		{
			api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_san/vm2"},
			"vg_san/vm2 already exists; specify another destination, or --overwrite to replace its data",
		},
		{api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_two/x", Format: "vmdk"}, `unsupported format "vmdk"; specify raw or qcow2`},
		{
			api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_two/x", Bandwidth: -1},
			"invalid bandwidth -1 MiB/s; specify a positive limit, or 0 for no limit",
		},
		{api.CopyArgs{Source: "vm1", Destination: "vg_two/x"}, `invalid logical volume "vm1": it is not of the form "vg/lv"`},
	} {
		_, err := r.Ask(r.A, api.KindVolumeCopy, tt.args)
		require.EqualError(t, err, tt.want)
	}
	_, err := r.Kind(r.A, api.KindVolumeCopy).Plan(ctx, []byte(`{"source":"vg_san/vm1","from":"x"}`))
	require.ErrorContains(t, err, `invalid arguments: json: unknown field "from"`)

	_, err = r.A.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/vm1"}, "operator")
	require.NoError(t, err)
	_, err = r.Ask(r.A, api.KindVolumeCopy, rig.CopyArgs)
	require.EqualError(t, err,
		"vg_san/vm1 is held on this host by an operator (virtlvm volume activate); run 'virtlvm volume deactivate vg_san/vm1' first")
	_, err = r.Ask(r.B, api.KindVolumeCopy, rig.CopyArgs)
	require.EqualError(t, err,
		"vg_san/vm1 is held exclusively by kvm-a; stop the guest that uses it there, or run 'ssh kvm-a lvchange -an vg_san/vm1' if it is unused")
	_, err = r.A.Engine().Deactivate(ctx, api.VolumeRequest{Volume: "vg_san/vm1"}, "operator")
	require.NoError(t, err)

	require.NoError(t, r.A.Virt.Start(ctx, "vm1"))
	_, err = r.Ask(r.A, api.KindVolumeCopy, rig.CopyArgs)
	require.EqualError(t, err, "vg_san/vm1 is in use on kvm-a by guest vm1 as a writable disk; stop the guest, "+
		"or copy the disk with 'virtlvm volume snapshot vg_san/vm1 --to-volume VG/LV'")
	_, err = r.Ask(r.A, api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/vm2", Destination: "vg_san/vm1", Overwrite: true})
	require.ErrorContains(t, err, "vg_san/vm1 is used on this host (kvm-a) by guest vm1 as a writable disk")

	cluster.AddFault(t, r.Cluster, san.Fault{
		Kind: san.FaultExit, Tool: "lvcreate", Stderr: "  Volume group \"vg_two\" has insufficient free space (1 extents): 2 required.\n",
	})
	v := r.MustAsk(r.A, api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/vm2", Destination: "vg_two/x"}).End()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Contains(t, v.Reason, "insufficient free space (1 extents): 2 required.")
}

// A template that guests on both hosts read is copied shared; a disk that a guest writes is
// not, whatever is said.
func TestVolumeCopyShared(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	args := rig.CopyArgs
	args.Shared = true
	_, err := r.B.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/vm1", Mode: "sh"}, "operator")
	require.NoError(t, err)
	_, err = r.Ask(r.A, api.KindVolumeCopy, rig.CopyArgs)
	require.ErrorContains(t, err, "vg_san/vm1 is held shared by kvm-b")
	r.Jobs["kvm-a"].Gate = func(string, int) { assert.Equal(t, "sh", r.A.Mode("vm1")) }
	v := r.MustAsk(r.A, api.KindVolumeCopy, args).End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Equal(t, "sh", r.B.Mode("vm1"))
	assert.Equal(t, "off", r.State(r.A, "vg_san/vm1"))

	r.AddVolume("vg_san", "shared", rig.Size)
	cluster.Define(t, r.A, "vm2", 2, cluster.Disk{Path: "shared", Extra: "<shareable/>"})
	require.NoError(t, r.A.Virt.Start(ctx, "vm2"))
	_, err = r.Ask(r.A, api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/shared", Destination: "vg_two/x", Shared: true})
	require.ErrorContains(t, err, "vg_san/shared is in use on kvm-a by guest vm2 as a shareable disk")
}

// What was made is not removed where somebody else may need it.
func TestHalfMadeVolumeStays(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range map[string]struct {
		need func(*rig.Rig)
		want string
	}{
		"named by a guest here": {func(r *rig.Rig) {
			_, err := r.A.Virt.Define(ctx, cluster.XML("vm9", cluster.UUID(9), cluster.Disk{Path: "/dev/vg_two/copy"}))
			assert.NoError(r.T, err)
		}, "the incomplete volume vg_two/copy remains: vg_two/copy is a disk of guest vm9, which is defined on kvm-a"},
		"named by a guest elsewhere": {func(r *rig.Rig) {
			_, err := r.B.Virt.Define(ctx, cluster.XML("vm9", cluster.UUID(9), cluster.Disk{Path: "/dev/mapper/vg_two-copy"}))
			assert.NoError(r.T, err)
		}, "the incomplete volume vg_two/copy remains: vg_two/copy is a disk of guest vm9, which is defined on kvm-b"},
		"open here": {func(r *rig.Rig) {
			assert.NoError(r.T, r.A.LVM.Open("vg_two", "copy", 4711))
		}, "the incomplete volume vg_two/copy remains: vg_two/copy is open on kvm-a; run 'lsof /dev/vg_two/copy'"},
		"somebody has taken the tag off": {func(r *rig.Rig) {
			_, err := r.A.Run("lvchange", "--deltag", "virtlvm.incomplete=kvm-a-7", "vg_two/copy")
			assert.NoError(r.T, err)
		}, "vg_two/copy does not have the tags of command kvm-a-7 and was not removed"},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			cluster.AddFault(t, r.Cluster, san.Fault{
				Kind: san.FaultExit, Tool: "qemu-img", Match: "convert", ExitCode: 1, Stderr: "qemu-img: error\n",
			})
			r.Jobs["kvm-a"].Gate = func(string, int) { tt.need(r) }
			v := r.MustAsk(r.A, api.KindVolumeCopy, rig.CopyArgs).End()
			assert.Equal(t, command.NotDone, v.Outcome)
			assert.Contains(t, v.Reason, "; "+tt.want)
			assert.True(t, r.Exists("vg_two/copy"))
		})
	}
	t.Run("a host that is alive does not answer", func(t *testing.T) {
		r := rig.New(t)
		cluster.AddFault(t, r.Cluster, san.Fault{
			Kind: san.FaultExit, Tool: "qemu-img", Match: "convert", ExitCode: 1, Stderr: "qemu-img: error\n",
		})
		var silent atomic.Bool
		silent.Store(true)
		r.Cluster.Cut.Set(func(_, to, path string) bool { return silent.Load() && to == "kvm-b" && path == api.CallNamed.Path })
		w := r.MustAsk(r.A, api.KindVolumeCopy, rig.CopyArgs)
		tries := 0
		w.Tick = func(s command.Status) {
			if s.State == command.Running {
				return
			}
			assert.True(t, r.Exists("vg_two/copy"))
			if tries++; tries == 3 {
				silent.Store(false)
			}
		}
		assert.Equal(t, command.NotDone, w.End().Outcome)
		assert.Equal(t, 3, tries)
		assert.False(t, r.Exists("vg_two/copy"))
	})
}

// The origin finds out what became of a copy from the tags, without the host that ran it.
func TestVolumeCopyInvestigated(t *testing.T) {
	suite.Ordinary(t)
	investigate := func(r *rig.Rig, w *rig.Work) command.Verdict {
		v, err := r.Kind(r.B, api.KindVolumeCopy).Investigate(ctx, w.Command)
		require.NoError(r.T, err)
		return v
	}
	t.Run("done", func(t *testing.T) {
		r := rig.New(t)
		w := r.MustAsk(r.A, api.KindVolumeCopy, rig.CopyArgs)
		w.End()
		assert.Equal(t, command.Done, investigate(r, w).Outcome)
	})
	t.Run("nothing made", func(t *testing.T) {
		r := rig.New(t)
		w := r.MustAsk(r.A, api.KindVolumeCopy, rig.CopyArgs)
		assert.Equal(t, command.NotDone, investigate(r, w).Outcome)
	})
	t.Run("half made", func(t *testing.T) {
		r := rig.New(t)
		cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultHang, Tool: "qemu-img", Match: "convert"})
		w := r.MustAsk(r.A, api.KindVolumeCopy, rig.CopyArgs)
		w.Once()
		v := investigate(r, w)
		assert.Equal(t, command.NotYet, v.Outcome, "it is held by a host that lives")
		assert.Contains(t, v.Reason, "vg_two/copy is held exclusively by kvm-a")
		r.Jobs["kvm-a"].Lose("kvm-a-7", job.Rebooted)
		r.Jobs["kvm-a"].Wait()
		r.A.PowerCut()
		r.Expire()
		v = investigate(r, w)
		assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
		assert.Contains(t, v.Reason, "these volumes are incomplete: vg_two/copy;")
	})
}

// What was copied over an old volume is not old; zeros are no content that a guest may start from.
func TestSupersededWrittenOver(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	v := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs).End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	v = r.MustAsk(r.A, api.KindVolumeErase, api.EraseArgs{Volume: "vg_san/vm1"}).End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	cluster.Define(t, r.B, "vm1", 1, cluster.Disk{Path: "vm1"}) // an outdated definition
	require.ErrorContains(t, r.B.Virt.Start(ctx, "vm1"), "virtlvm.superseded")

	back := api.CopyArgs{Source: "vg_two/vm1", Destination: "vg_san/vm1", Overwrite: true}
	rig.Undefine(t, r.B) // which would start from it
	cluster.AddFault(t, r.Cluster, san.Fault{
		Kind: san.FaultExit, Tool: "qemu-img", Match: "convert", ExitCode: 1, Stderr: "qemu-img: Input/output error\n",
	})
	v = r.MustAsk(r.A, api.KindVolumeCopy, back).End()
	require.Equal(t, command.NotDone, v.Outcome, v.Reason)
	require.Contains(t, r.Tags("vg_san/vm1"), model.TagSuperseded)
	require.NoError(t, r.Cluster.SAN.ClearFaults())
	v = r.MustAsk(r.A, api.KindVolumeCopy, back).End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	cluster.Define(t, r.B, "vm1", 1, cluster.Disk{Path: "vm1"})
	r.SourceIntact()
}
