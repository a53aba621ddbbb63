package move

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// A guest's commands run where it runs, else where it is defined; a volume's where it is held.
func TestPlace(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t, "kvm-c")
	c := r.Cluster.Hosts["kvm-c"]
	r.AddVolume("vg_two", "data", rig.Size)
	r.AddVolume("vg_san", "idle", rig.Size)
	guest := map[string]any{
		api.KindGuestMigrate: api.MigrateArgs{Guest: "vm1", To: "kvm-b"},
		api.KindGuestMove:    rig.GuestMoveArgs,
		api.KindGuestAttach:  rig.AttachArgs,
		api.KindGuestDetach:  api.DetachArgs{Guest: "vm1", Disk: "vda"},
	}
	volume := map[string]any{
		api.KindVolumeMove: rig.MoveArgs, api.KindVolumeSnapshot: rig.SnapshotArgs, api.KindVolumeCopy: rig.CopyArgs,
		api.KindVolumeResize: api.ResizeArgs{Volume: "vg_san/vm1", Size: rig.Size, Add: true},
		api.KindVolumeErase:  api.EraseArgs{Volume: "vg_san/vm1"}, api.KindVolumeDelete: api.DeleteArgs{Volume: "vg_san/vm1"},
	}
	each := func(h *cluster.Host, all map[string]any, want string) {
		t.Helper()
		for kind, args := range all {
			host, err := r.Place(h, kind, args)
			require.NoError(t, err, kind)
			assert.Equal(t, want, host, "%s, asked of %s", kind, h.Name)
		}
	}
	at := func(want string, h *cluster.Host, kind string, args any) {
		t.Helper()
		each(h, map[string]any{kind: args}, want)
	}
	require.NoError(t, r.A.Virt.Start(ctx, "vm1"))
	for h, want := range map[*cluster.Host]string{r.A: "", r.B: "kvm-a", c: "kvm-a"} {
		each(h, guest, want)
	}
	each(c, volume, "kvm-a")
	at("", c, api.KindVolumeSnapshot, api.SnapshotArgs{Volume: "vg_san/idle", To: "/srv/file"})
	_, refusal := r.Place(c, api.KindVolumeSnapshot, api.SnapshotArgs{Volume: "vg_san/vm1", To: "/srv/file"})
	require.ErrorContains(t, refusal, "add --host kvm-a", "the path is not usable on the host that was asked")
	at("", c, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/vm1", ToHost: "kvm-b"})
	at("", c, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/none", ToVG: "vg_two"})
	at("", c, api.KindGuestMove, api.GuestMoveArgs{Guest: "vm9", ToVG: "vg_two"})
	at("", c, api.KindGuestMove, map[string]any{"what": 1})
	require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))

	// Stopped: on this host if its copy is the current one, and otherwise where it last ran.
	each(c, guest, "")
	each(c, map[string]any{api.KindVolumeMove: rig.MoveArgs}, "")
	r.RemoveDefinition(c)
	each(c, guest, "kvm-a")
	r.RemoveDefinition(r.A)
	each(c, guest, "kvm-b")
	at("kvm-b", c, api.KindVolumeMove, rig.MoveArgs)
	at("", c, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/idle", ToVG: "vg_two"})

	// Used by nobody, but held.
	require.Equal(t, command.Done, r.MustAsk(c, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/idle", ToHost: "kvm-a"}).End().Outcome)
	at("kvm-a", c, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/idle", ToVG: "vg_two"})
	at("kvm-a", c, api.KindVolumeSnapshot, api.SnapshotArgs{Volume: "vg_san/idle", To: "vg_two/x"})
	over := api.CopyArgs{Source: "vg_two/data", Destination: "vg_san/idle", Overwrite: true}
	at("kvm-a", c, api.KindVolumeCopy, over)
	v := r.MustAsk(r.A, api.KindVolumeCopy, over).End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)

	// A volume is made on one host, and deleted from another.
	v = r.MustAsk(r.B, api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/made", Size: rig.Size}).End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	remove := api.DeleteArgs{Volume: "vg_two/made"}
	_, err := r.Ask(c, api.KindVolumeDelete, remove)
	require.ErrorContains(t, err, "vg_two/made is held exclusively by kvm-b")
	at("kvm-b", c, api.KindVolumeDelete, remove)
	v = r.MustAsk(r.B, api.KindVolumeDelete, remove).End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
}

// renamed: vm1's definition names the pool, and nothing else has happened to its disk.
func renamed(r *rig.Rig) {
	r.T.Helper()
	disk := r.Definition().Disks[0]
	require.Equal(r.T, "fast/vm1", disk.Source.Pool+"/"+disk.Source.Volume)
	require.Equal(r.T, rig.Pattern(), r.Content("vg_san/vm1"))
	require.Empty(r.T, r.Tags("vg_san/vm1"))
	r.Released(r.A)
}

// The lightweight tier: the same volume by another name.
func TestVolumeMoveToPool(t *testing.T) {
	suite.Ordinary(t)
	for name, arm := range map[string]func(*rig.Killer){
		"":              func(*rig.Killer) {},
		"killed before": func(k *rig.Killer) { k.Arm(1, "", false) },
		"killed after":  func(k *rig.Killer) { k.Arm(1, "", true) },
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			r.Pools()
			w := r.MustAsk(r.A, api.KindVolumeMove, rig.PoolArgs)
			arm(r.Kill)
			v := w.End()
			require.Equal(t, command.Done, v.Outcome)
			require.Contains(t, v.Reason, "disk vda of guest vm1 is vm1 of storage pool fast; warning: kvm-b was not updated")
			require.Equal(t, [][]string{{"vg_san/vm1"}}, r.Declared(r.B), "it has no such pool")
			require.Equal(t, name != "", r.Kill.Hit != "")
			renamed(r)
			require.Equal(t, "off", r.State(r.A, "vg_san/vm1"))
			require.NoError(t, r.A.Virt.Start(ctx, "vm1"))
			require.Equal(t, "ex", r.State(r.A, "vg_san/vm1"))
		})
	}
}

// A guest that runs goes on as it is, and takes the name at its next start.
func TestVolumeMoveToPoolRunning(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Pools()
	r.StartVM1()
	assert.Equal(t, []api.PlannedVolume{{
		Volume: "vg_san/vm1", Guest: "vm1", Disk: "vda", Tier: "lightweight", To: "fast",
		Reason: "storage pool fast refers to the same volume group, vg_san; only the guest's definition changes",
	}}, plannedVolumes(r, r.A, api.KindVolumeMove, rig.PoolArgs))
	require.Equal(t, "/dev/vg_san/vm1", r.DefinedAt(), "a plan changes nothing")
	for range 2 { // again is no error
		require.Equal(t, command.Done, r.MustAsk(r.A, api.KindVolumeMove, rig.PoolArgs).End().Outcome)
	}
	require.Equal(t, "ex", r.State(r.A, "vg_san/vm1"))
	require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
	require.NoError(t, r.A.Virt.Start(ctx, "vm1"))
	require.Equal(t, "ex", r.State(r.A, "vg_san/vm1"))
	require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
}

func TestVolumeMoveToPoolRefuses(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Pools()
	r.AddVolume("vg_san", "idle", rig.Size)
	for _, tt := range []struct {
		args api.MoveArgs
		want string
	}{
		{api.MoveArgs{Volume: "vg_san/vm1", ToPool: "none"}, "cannot find"},
		{api.MoveArgs{Volume: "vg_san/vm1", ToPool: "home"}, "storage pool home is not a logical pool"},
		{api.MoveArgs{Volume: "vg_san/vm1", ToPool: "fast", ToVG: "vg_two"}, "--to-vg and --to-pool cannot be used together"},
		{api.MoveArgs{Volume: "vg_san/vm1", ToPool: "fast", ToHost: "kvm-b"}, "--to-pool and --to-host cannot be used together; run two moves"},
		{
			api.MoveArgs{Volume: "vg_san/vm1", ToPool: "fast", Format: "qcow2"},
			"this move does not copy vg_san/vm1 (tier lightweight); omit the name and format options",
		},
		{
			api.MoveArgs{Volume: "vg_san/idle", ToPool: "fast"},
			"no guest defined on kvm-a uses vg_san/idle as a disk, so there is no definition to change",
		},
	} {
		_, err := r.Ask(r.A, api.KindVolumeMove, tt.args)
		require.ErrorContains(t, err, tt.want)
	}
	r.Save(r.A)
	_, err := r.Ask(r.A, api.KindVolumeMove, rig.PoolArgs)
	require.ErrorContains(t, err, "managed-save image")
	// A pool of another volume group is a full move.
	require.NoError(t, os.Remove(filepath.Join(r.A.SavedDir(), "vm1.save")))
	assert.Equal(t, "full", plannedVolumes(r, r.A, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/vm1", ToPool: "slow"})[0].Tier)
}

// The volume group is full when it is asked for, or only when the new volume is made: nothing
// has happened then.
func TestVolumeMoveIntoAFullGroup(t *testing.T) {
	suite.Ordinary(t)
	for name, running := range map[string]bool{"off": false, "running": true} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			if running {
				r.StartVM1()
			}
			fill := func(name string, but int64) {
				t.Helper()
				_, free, err := r.A.Engine().ExtentSize(ctx, "vg_two")
				require.NoError(t, err)
				out, err := r.B.Run("lvcreate", "-y", "-an", "-L", fmt.Sprint(free-but, "b"), "-n", name, "vg_two")
				require.NoError(t, err, out)
			}
			fill("most", 4<<20)
			_, err := r.Ask(r.A, api.KindVolumeMove, rig.MoveArgs)
			require.EqualError(t, err,
				"not enough free space in volume group vg_two: 8.00 MiB required, 4.00 MiB free; see what can be freed with "+
					"'virtlvm vg space vg_two', or add a LUN with 'virtlvm vg extend vg_two DEVICE'")
			_, err = r.B.Run("lvremove", "-y", "vg_two/most")
			require.NoError(t, err)
			fill("most", rig.Size)
			w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
			fill("late", 0)
			v := w.End()
			require.Equal(t, command.NotDone, v.Outcome, v.Reason)
			require.Contains(t, v.Reason, "insufficient free space")
			require.False(t, r.Exists("vg_two/vm1"))
			require.Equal(t, "/dev/vg_san/vm1", r.DefinedAt())
			require.Empty(t, r.Tags("vg_san/vm1"))
			r.Released(r.A)
			if running {
				require.Equal(t, "ex", r.State(r.A, "vg_san/vm1"))
				return
			}
			r.SourceIntact()
		})
	}
}
