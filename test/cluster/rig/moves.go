package rig

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/test/cluster"
)

// Arguments that move all guests, or only vm1, from vg_san to vg_two.
var (
	EvacuateSAN = api.VGEvacuateArgs{VG: "vg_san", ToVG: "vg_two"}
	relocateVM1 = api.RelocateArgs{Guest: "vm1", FromVG: "vg_san", ToVG: "vg_two"}
)

// GuestMoveArgs moves the disks of vm1 to vg_two.
var GuestMoveArgs = api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two"}

// MoveArgs moves vg_san/vm1 to vg_two.
var MoveArgs = api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two"}

// FileToVG moves the first disk of vm1 to vg_two, also if it is a file.
var FileToVG = api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two", Disks: []string{"vda"}}

// PoolArgs moves vg_san/vm1 to the pool fast.
var PoolArgs = api.MoveArgs{Volume: "vg_san/vm1", ToPool: "fast"}

// WithVolumes copies vg_san/vm1 although both hosts see it.
var WithVolumes = api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b", ToVG: "vg_two", Disks: []string{"vda"}}

// ThreeDisks gives vm1 disks: vda and vdb on vg_san, vdc on vg_two.
func (r *Rig) ThreeDisks() {
	r.T.Helper()
	r.AddVolume("vg_san", "data", Size)
	require.NoError(r.T, os.WriteFile(r.Data("vg_san/data"), bytes.Repeat([]byte("data"), Size/4), 0o600))
	r.AddVolume("vg_two", "there", Size)
	for _, h := range r.Cluster.Hosts {
		_, err := h.Virt.Define(ctx, cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "data"},
			cluster.Disk{Path: "/dev/vg_two/there"}))
		require.NoError(r.T, err)
	}
}

// AllCatchUp is CatchUp for the disks vda and vdb.
func (r *Rig) AllCatchUp(s command.Status) {
	if s.State == command.Running {
		_ = r.A.Virt.CatchUp(ctx, "vm1", "vda")
		_ = r.A.Virt.CatchUp(ctx, "vm1", "vdb")
	}
}

// DefinedAt is the disk of vm1 in its definition on host a.
func (r *Rig) DefinedAt() string {
	r.T.Helper()
	doc, err := os.ReadFile(filepath.Join(r.A.Dir, "etc/libvirt/qemu/vm1.xml"))
	require.NoError(r.T, err)
	d, err := domain.Parse(doc)
	require.NoError(r.T, err)
	return d.Disks[0].Source.Path
}

// CatchUp is a tick: it lets the copy catch up when it is under way.
func (r *Rig) CatchUp(s command.Status) {
	if s.State == command.Running {
		_ = r.A.Virt.CatchUp(ctx, "vm1", "vda") // it may be aborted meanwhile
	}
}

// MountedDir returns a directory that every host sees under the same path.
func (r *Rig) MountedDir() string {
	dir := r.T.TempDir()
	for _, h := range r.Cluster.Hosts {
		require.NoError(r.T, os.MkdirAll(filepath.Dir(h.Dir+dir), 0o700))
		require.NoError(r.T, os.Symlink(dir, h.Dir+dir))
	}
	return dir
}

// VM1InFile makes a file with the pattern the only disk of vm1.
func (r *Rig) VM1InFile(name string) string {
	path := r.MountedDir() + "/" + name
	require.NoError(r.T, os.WriteFile(path, Pattern(), 0o600))
	r.RedefineVM1(cluster.Disk{Path: path})
	return path
}

// toDirectory points the arguments at a new directory, optionally on another host.
func toDirectory(args *api.GuestMoveArgs, host string) func(*Rig) {
	return func(r *Rig) {
		*args = api.GuestMoveArgs{Guest: "vm1", ToDir: r.MountedDir(), ToHost: host, Disks: []string{"vda"}}
	}
}

// movedToFile checks the result of toDirectory.
func (r *Rig) movedToFile(args *api.GuestMoveArgs) {
	files, _ := filepath.Glob(args.ToDir + "/*")
	require.Equal(r.T, []string{args.ToDir + "/vm1.raw"}, files)
	data, err := os.ReadFile(files[0])
	require.NoError(r.T, err)
	assert.True(r.T, bytes.Equal(r.Content("vg_san/vm1"), data))
	assert.Equal(r.T, []string{"virtlvm.superseded"}, r.Tags("vg_san/vm1"))
}

// Place is where a request that a host is asked for, without --host, runs; "": there.
func (r *Rig) Place(h *cluster.Host, kind string, args any) (string, error) {
	r.T.Helper()
	doc, err := json.Marshal(args)
	require.NoError(r.T, err)
	p, ok := r.Kind(h, kind).(command.Placer)
	require.True(r.T, ok, kind)
	return p.Place(ctx, doc)
}

// Pools are storage pools of libvirt on host a: one name more of vg_san, and vg_two.
func (r *Rig) Pools() {
	r.T.Helper()
	dir := filepath.Join(r.A.Dir, "etc/libvirt/storage")
	require.NoError(r.T, os.MkdirAll(dir, 0o755))
	for name, doc := range map[string]string{
		"fast": "<pool type='logical'><name>fast</name><source><name>vg_san</name></source><target><path>/dev/vg_san</path></target></pool>",
		"slow": "<pool type='logical'><name>slow</name><source><name>vg_two</name></source><target><path>/dev/vg_two</path></target></pool>",
		"home": "<pool type='dir'><name>home</name><target><path>/srv</path></target></pool>",
	} {
		require.NoError(r.T, os.WriteFile(filepath.Join(dir, name+".xml"), []byte(doc), 0o600))
	}
}

// MigratedWithVolumes checks that vm1 has left kvm-a with a copy of its disk in vg_two, and that the source is superseded.
func (r *Rig) MigratedWithVolumes() {
	r.T.Helper()
	assert.False(r.T, r.IsDefined(r.A))
	assert.True(r.T, bytes.Equal(Pattern()[4096:], r.Content("vg_two/vm1")[4096:])) // the guest writes the first sectors
	assert.Equal(r.T, []string{model.TagSuperseded}, r.Tags("vg_san/vm1"))
	assert.NotContains(r.T, strings.Join(r.Tags("vg_two/vm1"), ","), model.TagIncomplete)
	doc, err := r.B.Virt.Migratable("vm1", true)
	require.NoError(r.T, err)
	assert.Contains(r.T, string(doc), "/dev/vg_two/vm1")
}

// sending stalls the copy of a stopped guest's disk, which precedes the migration's job.
func sending(r *Rig) (open func(), there func() bool) {
	var opened, stalled atomic.Bool
	cut := r.Cluster.Cut.Get()
	r.Cluster.Cut.Set(func(from, to, path string) bool {
		if strings.HasSuffix(path, "/copy/write") && !opened.Load() {
			stalled.Store(true)
			return true
		}
		return cut != nil && cut(from, to, path)
	})
	return func() { opened.Store(true) }, stalled.Load
}
