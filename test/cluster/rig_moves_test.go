package cluster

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
)

var (
	evacuateSAN = api.VGEvacuateArgs{VG: "vg_san", ToVG: "vg_two"}
	relocateVM1 = api.RelocateArgs{Guest: "vm1", FromVG: "vg_san", ToVG: "vg_two"}
)

var guestMoveArgs = api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two"}

var moveArgs = api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two"}

var fileToVG = api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two", Disks: []string{"vda"}}

var poolArgs = api.MoveArgs{Volume: "vg_san/vm1", ToPool: "fast"}

// withVolumes copies vg_san/vm1 although both hosts see it.
var withVolumes = api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b", ToVG: "vg_two", Disks: []string{"vda"}}

// threeDisks gives vm1 disks: vda and vdb on vg_san, vdc on vg_two.
func (r *rig) threeDisks() {
	r.t.Helper()
	r.volume("vg_san", "data", rigSize)
	require.NoError(r.t, os.WriteFile(r.data("vg_san/data"), bytes.Repeat([]byte("data"), rigSize/4), 0o600))
	r.volume("vg_two", "there", rigSize)
	for _, h := range r.c.Hosts {
		_, err := h.Virt.Define(ctx, XML("vm1", UUID(1), Disk{Path: "vm1"}, Disk{Path: "data"}, Disk{Path: "/dev/vg_two/there"}))
		require.NoError(r.t, err)
	}
}

func (r *rig) allCatchUp(s command.Status) {
	if s.Where == command.Running {
		_ = r.a.Virt.CatchUp(ctx, "vm1", "vda")
		_ = r.a.Virt.CatchUp(ctx, "vm1", "vdb")
	}
}

// definedAt is the disk of vm1 in its definition on host a.
func (r *rig) definedAt() string {
	r.t.Helper()
	doc, err := os.ReadFile(filepath.Join(r.a.dir, "etc/libvirt/qemu/vm1.xml"))
	require.NoError(r.t, err)
	d, err := domain.Parse(doc)
	require.NoError(r.t, err)
	return d.Disks[0].Source.Path
}

// catchUp is a tick: it lets the copy catch up when it is under way.
func (r *rig) catchUp(s command.Status) {
	if s.Where == command.Running {
		_ = r.a.Virt.CatchUp(ctx, "vm1", "vda") // it may be aborted meanwhile
	}
}

// mountedDir returns a directory that every host sees under the same path.
func (r *rig) mountedDir() string {
	dir := r.t.TempDir()
	for _, h := range r.c.Hosts {
		require.NoError(r.t, os.MkdirAll(filepath.Dir(h.dir+dir), 0o700))
		require.NoError(r.t, os.Symlink(dir, h.dir+dir))
	}
	return dir
}

// vm1InFile makes a file with the pattern the only disk of vm1.
func (r *rig) vm1InFile(name string) string {
	path := r.mountedDir() + "/" + name
	require.NoError(r.t, os.WriteFile(path, pattern(), 0o600))
	r.redefineVM1(Disk{Path: path})
	return path
}

// toDirectory points the arguments at a new directory, optionally on another host.
func toDirectory(args *api.GuestMoveArgs, host string) func(*rig) {
	return func(r *rig) {
		*args = api.GuestMoveArgs{Guest: "vm1", ToDir: r.mountedDir(), ToHost: host, Disks: []string{"vda"}}
	}
}

// movedToFile checks the result of toDirectory.
func (r *rig) movedToFile(args *api.GuestMoveArgs) {
	files, _ := filepath.Glob(args.ToDir + "/*")
	require.Equal(r.t, []string{args.ToDir + "/vm1.raw"}, files)
	data, err := os.ReadFile(files[0])
	require.NoError(r.t, err)
	assert.True(r.t, bytes.Equal(r.content("vg_san/vm1"), data))
	assert.Equal(r.t, []string{"virtlvm.superseded"}, r.tags("vg_san/vm1"))
}

// place is where a request that a host is asked for, without --host, runs; "": there.
func (r *rig) place(h *Host, kind string, args any) (string, error) {
	r.t.Helper()
	doc, err := json.Marshal(args)
	require.NoError(r.t, err)
	p, ok := r.kind(h, kind).(command.Placer)
	require.True(r.t, ok, kind)
	return p.Place(ctx, doc)
}

// pools are storage pools of libvirt on host a: one name more of vg_san, and vg_two.
func (r *rig) pools() {
	r.t.Helper()
	dir := filepath.Join(r.a.dir, "etc/libvirt/storage")
	require.NoError(r.t, os.MkdirAll(dir, 0o755))
	for name, doc := range map[string]string{
		"fast": "<pool type='logical'><name>fast</name><source><name>vg_san</name></source><target><path>/dev/vg_san</path></target></pool>",
		"slow": "<pool type='logical'><name>slow</name><source><name>vg_two</name></source><target><path>/dev/vg_two</path></target></pool>",
		"home": "<pool type='dir'><name>home</name><target><path>/srv</path></target></pool>",
	} {
		require.NoError(r.t, os.WriteFile(filepath.Join(dir, name+".xml"), []byte(doc), 0o600))
	}
}

func (r *rig) migratedWithVolumes() {
	r.t.Helper()
	assert.False(r.t, r.isDefined(r.a))
	assert.True(r.t, bytes.Equal(pattern()[4096:], r.content("vg_two/vm1")[4096:])) // the guest writes the first sectors
	assert.Equal(r.t, []string{model.TagSuperseded}, r.tags("vg_san/vm1"))
	assert.NotContains(r.t, strings.Join(r.tags("vg_two/vm1"), ","), model.TagIncomplete)
	doc, err := r.b.Virt.Migratable("vm1", true)
	require.NoError(r.t, err)
	assert.Contains(r.t, string(doc), "/dev/vg_two/vm1")
}

// sending stalls the copy of a stopped guest's disk, which precedes the migration's job.
func sending(r *rig) (open func(), there func() bool) {
	var opened, stalled atomic.Bool
	cut := r.c.Cut.Get()
	r.c.Cut.Set(func(from, to, path string) bool {
		if strings.HasSuffix(path, "/copy/write") && !opened.Load() {
			stalled.Store(true)
			return true
		}
		return cut != nil && cut(from, to, path)
	})
	return func() { opened.Store(true) }, stalled.Load
}
