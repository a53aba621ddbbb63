package volume

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/san/lvm"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// leftHere: the volume is exclusive on host a, for nobody.
func leftHere(r *rig.Rig, name string) {
	r.T.Helper()
	require.Equal(r.T, "ex", r.State(r.A, name))
	v, err := r.A.Engine().Lookup(ctx, name)
	require.NoError(r.T, err)
	holds := r.A.Engine().HoldsOf(v.ID)
	require.Len(r.T, holds, 1)
	require.Equal(r.T, model.OwnerRetained, holds[0].Owner)
	r.Released(r.A)
}

func TestVolumeCreate(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	v := r.MustAsk(r.A, api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/new", Size: rig.Size}).End()
	require.Equal(t, command.Verdict{Outcome: command.Done, Reason: "created vg_two/new (8.00 MiB), locked exclusively on kvm-a"},
		v)
	leftHere(r, "vg_two/new")
	assert.Equal(t, []string{"virtlvm.command=kvm-a-7"}, r.Tags("vg_two/new"))
	out, err := r.B.Run("lvs", "--noheadings", "-o", "lv_autoactivation", "vg_two/new")
	require.NoError(t, err, out)
	assert.NotContains(t, out, "enabled")

	v = r.MustAsk(r.A, api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/odd", Size: rig.Size + 1}).End()
	assert.Equal(t, "created vg_two/odd (12.00 MiB, rounded up from 8.00 MiB to whole extents), locked exclusively on kvm-a",
		v.Reason)

	// A guest elsewhere that needs it gets it.
	cluster.Define(t, r.B, "vm2", 2, cluster.Disk{Path: "/dev/vg_two/new"})
	require.NoError(t, r.B.Virt.Start(ctx, "vm2"))
	assert.Equal(t, "off", r.State(r.A, "vg_two/new"))
	assert.Equal(t, "ex", r.State(r.B, "vg_two/new"))
}

func TestVolumeCreateOnTemplate(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Template(san.Qcow2Image(3<<20, "", ""))
	w := r.MustAsk(r.A, api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/child", Backing: "vg_san/base"})
	assert.True(t, w.Command.Targets[1].Shared, "others may be made above it at the same time")
	v := w.End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Equal(t, "created vg_two/child (8.00 MiB, qcow2 overlay on vg_san/base), locked exclusively on kvm-a", v.Reason)
	leftHere(r, "vg_two/child")
	base, err := r.A.Engine().Lookup(ctx, "vg_san/base")
	require.NoError(t, err)
	link := r.LookUp("vg_two/child").TagsWith(model.TagLink)
	require.Len(t, link, 1)
	assert.ElementsMatch(t, []string{"virtlvm.command=kvm-a-7", "virtlvm.format=qcow2", "virtlvm.backing=" + base.ID.LV, link[0]},
		r.Tags("vg_two/child"))
	assert.Equal(t, "off", r.State(r.A, "vg_san/base"))

	shown, err := r.B.Engine().ShowVolume(ctx, "vg_san/base")
	require.NoError(t, err)
	assert.Equal(t, []string{"vg_two/child"}, shown.Children)
	shown, err = r.B.Engine().ShowVolume(ctx, "vg_two/child")
	require.NoError(t, err)
	assert.Equal(t, "vg_san/base", shown.Backing)
	assert.Equal(t, "qcow2", shown.Format)
	listed, err := r.B.Engine().Volumes(ctx, "vg_two")
	require.NoError(t, err)
	assert.Equal(t, base.ID.LV, listed[0].Backing, "its volume group was not looked at")

	// A guest with the child shares the template, on whatever host.
	cluster.Define(t, r.B, "vm2", 2, cluster.Disk{Path: "/dev/vg_two/child", Format: "qcow2"})
	require.NoError(t, r.B.Virt.Start(ctx, "vm2"))
	assert.Equal(t, "sh", r.State(r.B, "vg_san/base"))
	_, err = r.A.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/base", Mode: "sh"}, "operator")
	require.NoError(t, err)
	_, err = r.A.Engine().Deactivate(ctx, api.VolumeRequest{Volume: "vg_san/base"}, "operator")
	require.EqualError(t, err,
		"vg_san/base is the backing image of vg_two/child, which is held exclusively by kvm-b; stop the guest that uses the overlay first")
	assert.Equal(t, "sh", r.State(r.A, "vg_san/base"))
	require.NoError(t, r.B.Virt.Destroy(ctx, "vm2"))
	_, err = r.A.Engine().Deactivate(ctx, api.VolumeRequest{Volume: "vg_san/base"}, "operator")
	require.NoError(t, err)

	v = r.MustAsk(r.A, api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/bigger", Backing: "vg_san/base", Size: 20 << 20}).End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	v = r.MustAsk(r.A, api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/plain", Format: "qcow2", Size: 20 << 20}).End()
	assert.Equal(t, "created vg_two/plain (24.00 MiB allocated for a qcow2 image of 20.00 MiB), locked exclusively on kvm-a", v.Reason)
}

// Killed wherever it may be: the next daemon makes what is missing, or nothing is there.
func TestVolumeCreateCrashes(t *testing.T) {
	suite.Sweep(t)
	for name, args := range map[string]api.CreateArgs{
		"raw":   {Volume: "vg_two/new", Size: rig.Size},
		"qcow2": {Volume: "vg_two/new", Backing: "vg_san/base"},
	} {
		t.Run(name, func(t *testing.T) {
			rig.EachCrash(t, func(r *rig.Rig) { r.Template(san.Qcow2Image(3<<20, "", "")) }, func(t *testing.T, r *rig.Rig) {
				v := r.MustAsk(r.A, api.KindVolumeCreate, args).End()
				require.Equal(t, command.Done, v.Outcome, v.Reason)
				leftHere(r, "vg_two/new")
				require.Equal(t, "off", r.State(r.A, "vg_san/base"))
				for _, tag := range r.Tags("vg_two/new") {
					require.NotContains(t, tag, model.TagIncomplete)
				}
			})
		})
	}
}

// What fails is undone, wherever the daemon is killed on the way.
func TestVolumeCreateFails(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, func(r *rig.Rig) { r.Template(san.Qcow2Image(3<<20, "", "")) }, func(t *testing.T, r *rig.Rig) {
		cluster.AddFault(t, r.Cluster, san.Fault{
			Kind: san.FaultExit, Tool: "qemu-img", Match: "create", ExitCode: 1, Stderr: "qemu-img: /dev/vg_two/new: Input/output error\n",
		})
		v := r.MustAsk(r.A, api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/new", Backing: "vg_san/base"}).End()
		require.Equal(t, command.NotDone, v.Outcome)
		require.Contains(t, v.Reason, "cannot create vg_two/new: cannot create an image on /dev/vg_two/new: ")
		require.Contains(t, v.Reason, "Input/output error")
		require.False(t, r.Exists("vg_two/new"))
		require.Equal(t, "off", r.State(r.A, "vg_san/base"))
		r.Released(r.A)
	})
}

func TestVolumeCreateCancelled(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, func(*rig.Rig) {}, func(t *testing.T, r *rig.Rig) {
		w := r.MustAsk(r.A, api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/new", Format: "qcow2", Size: 3 << 20})
		w.Restart = func() { w.Host.StartDaemon(); w.Cancel("operator uid 1: not any more") }
		v := w.End()
		if v.Outcome == command.Done {
			leftHere(r, "vg_two/new")
			return
		}
		require.Equal(t, "cannot create vg_two/new: it was cancelled: operator uid 1: not any more", v.Reason)
		require.False(t, r.Exists("vg_two/new"))
		r.Released(r.A)
	})
}

// What is made and can be neither taken nor removed is off, not active for nobody: others may
// need it.
func TestVolumeCreateLeavesNothingActive(t *testing.T) {
	suite.Ordinary(t)
	key := "kvm-a-7"
	made := strings.Join(lvm.CreateCmd("vg_two/new", rig.Size, model.TagCommand+key, model.TagIncomplete+key).Argv(), " ")
	for name, tt := range map[string]struct {
		before func(*rig.Rig)
		why    string
	}{
		"killed when it was made": {func(r *rig.Rig) { r.Kill.Arm(0, made, true) }, "it was cancelled: operator uid 1"},
		"its lock cannot be verified": {func(r *rig.Rig) {
			r.Cluster.At.Set(func(_ context.Context, _ *cluster.Daemon, p cluster.Point) {
				if p.After && p.What == made {
					cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultExit, Host: "kvm-a", Tool: "lvmlockctl", Times: 1})
				}
			})
		}, "cannot read this host's locks"},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			r.MakeMortal()
			cluster.Define(t, r.B, "vm2", 2, cluster.Disk{Path: "/dev/vg_two/new"})
			w := r.MustAsk(r.A, api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/new", Size: rig.Size})
			w.Restart = func() { w.Host.StartDaemon(); w.Cancel("operator uid 1") }
			tt.before(r)
			v := w.End()
			assert.Equal(t, command.NotDone, v.Outcome)
			assert.Contains(t, v.Reason, tt.why)
			assert.Contains(t, v.Reason, "; the incomplete volume vg_two/new remains: vg_two/new is a disk of guest vm2, which is defined on kvm-b")
			assert.Equal(t, "off", r.State(r.A, "vg_two/new"))
			r.Released(r.A)
			rows, err := r.A.Store().Commands(ctx, api.CommandFilter{Limit: 100})
			require.NoError(t, err)
			for _, row := range rows {
				assert.False(t, row.Kind == "create" && strings.Contains(row.Outcome, "off"), "it was made, and active: %s", row.Outcome)
			}
		})
	}
}

func TestVolumeCreateRefuses(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Template(san.Qcow2Image(3<<20, "", ""))
	for _, tt := range []struct {
		args api.CreateArgs
		want string
	}{
		{api.CreateArgs{Volume: "vg_two/new"}, "invalid size of 0 bytes; the size must be positive"},
		{api.CreateArgs{Volume: "vg_two/new", Size: -1}, "invalid size of -1 bytes; the size must be positive"},
		{api.CreateArgs{Volume: "vg_two/new", Size: 1 << 62}, "not enough free space in volume group vg_two"},
		{api.CreateArgs{Volume: "vg_two/new", Size: 1<<62 + 1}, "the maximum is 4.00 EiB"},
		{api.CreateArgs{Volume: "new", Size: 1}, `invalid logical volume "new"`},
		{api.CreateArgs{Volume: "vg_two/a b", Size: 1}, "the volume name contains characters other than letters, digits and . _ - +"},
		{api.CreateArgs{Volume: "vg_two/lvmlock", Size: 1}, "the name is reserved for internal LVM volumes"},
		{api.CreateArgs{Volume: "vg_two/x_tdata", Size: 1}, "the name is reserved for internal LVM volumes"},
		{api.CreateArgs{Volume: "vg_none/new", Size: 1}, "volume group vg_none was not found on this host"},
		{api.CreateArgs{Volume: "vg_plain/new", Size: 1}, "volume group vg_plain is not managed by virtlvm (lock type none)"},
		{api.CreateArgs{Volume: "vg_san/vm1", Size: 1}, "vg_san/vm1 already exists; specify another name"},
		{api.CreateArgs{Volume: "vg_two/new", Size: 1 << 50}, "not enough free space in volume group vg_two"},
		{api.CreateArgs{Volume: "vg_two/new", Size: 1, Format: "vmdk"}, `unsupported format "vmdk"; specify raw or qcow2`},
		{api.CreateArgs{Volume: "vg_two/new", Size: 1, BackingFormat: "raw"}, "--backing-format requires --backing"},
		{
			api.CreateArgs{Volume: "vg_two/new", Format: "raw", Backing: "vg_san/base"},
			"a raw volume cannot have a backing image; specify --format qcow2",
		},
		{api.CreateArgs{Volume: "vg_two/new", Backing: "vg_san/none"}, "volume none does not exist in volume group vg_san"},
		{
			api.CreateArgs{Volume: "vg_two/new", Backing: "vg_san/vm1"},
			"vg_san/vm1 is not a template, so a guest could modify it and corrupt its overlays; mark it with 'virtlvm volume template vg_san/vm1'",
		},
	} {
		_, err := r.Ask(r.A, api.KindVolumeCreate, tt.args)
		assert.ErrorContains(t, err, tt.want, "%+v", tt.args)
	}
	refused := func(args api.CreateArgs, want string) {
		t.Helper()
		w, err := r.Ask(r.A, api.KindVolumeCreate, args)
		if err == nil {
			v := w.End()
			assert.Equal(t, command.NotDone, v.Outcome)
			err = errors.New(v.Reason)
		}
		require.ErrorContains(t, err, want)
		assert.False(t, r.Exists(args.Volume))
		assert.Equal(t, "off", r.State(r.A, "vg_san/base"))
	}
	child := api.CreateArgs{Volume: "vg_two/new", Backing: "vg_san/base"}
	small := child
	small.Size = 1 << 20
	refused(small, "vg_two/new cannot be smaller than its template vg_san/base (1.00 MiB requested, 3.00 MiB required)")
	require.NoError(t, os.WriteFile(r.Data("vg_san/base"), san.Qcow2Image(3<<20, "/dev/vg_san/gone", "raw"), 0o600))
	refused(child, "cannot create vg_two/new: backing image vg_san/gone: volume gone does not exist in volume group vg_san")
	require.NoError(t, os.WriteFile(r.Data("vg_san/base"), san.Qcow2Image(3<<20, "/dev/vg_two/new", "raw"), 0o600))
	refused(child, "volume new does not exist in volume group vg_two")
	require.NoError(t, os.WriteFile(r.Data("vg_san/base"), san.Qcow2Image(3<<20, "/dev/vg_san/base", "qcow2"), 0o600))
	refused(child, "the backing chain of /dev/vg_san/base has no end")
	require.NoError(t, os.WriteFile(r.Data("vg_san/base"), make([]byte, 4096), 0o600))
	refused(child, "specify --backing-format raw")
	cluster.AddFault(t, r.Cluster, san.Fault{
		Kind: san.FaultExit, Tool: "lvcreate",
		Stderr: "  Insufficient free space: 64 extents needed, but only 3 available\n  Extend sanlock LV vg_two/lvmlock to size 512.00 " +
			"MiB failed.\n",
	})
	refused(api.CreateArgs{Volume: "vg_two/new", Size: 1}, "vg_two/new: the lease area (vg_two/lvmlock) is full and LVM could not extend it")

	// Somebody else makes one of that name in the last moment: it is left alone.
	w := r.MustAsk(r.A, api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/late", Size: rig.Size})
	r.AddVolume("vg_two", "late", rig.Size)
	v := w.End()
	assert.Equal(t, "cannot create vg_two/late: vg_two/late already exists; choose another name", v.Reason)
	assert.True(t, r.Exists("vg_two/late"))
}

// The origin finds out from the tags what became of it.
func TestVolumeCreateInvestigated(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	w := r.MustAsk(r.A, api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/new", Size: rig.Size})
	investigate := func() command.Verdict {
		v, err := r.Kind(r.B, api.KindVolumeCreate).Investigate(ctx, w.Command)
		require.NoError(t, err)
		return v
	}
	assert.Equal(t, "cannot create vg_two/new: kvm-a became unavailable before it created anything", investigate().Reason)
	w.End()
	assert.Equal(t, command.Done, investigate().Outcome)
	assert.Contains(t, string(investigate().Answer), `"volume":"vg_two/new"`)
	_, err := r.A.Run("lvchange", "--addtag", "virtlvm.incomplete=kvm-a-7", "vg_two/new")
	require.NoError(t, err)
	assert.Equal(t, command.NotYet, investigate().Outcome)
}
