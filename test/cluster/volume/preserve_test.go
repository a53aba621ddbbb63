package volume

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

const (
	ownTag = "owner=db"
	genID  = "43dc0cf8-809b-4adb-9bea-a9abb5f3d90e"
)

// tunedVM1 returns a definition of vm1 whose disk has many settings.
func tunedVM1() []byte {
	doc := guestXML("vm1", 1, "",
		`<disk type='block' device='disk' snapshot='no'><driver name='qemu' type='raw' cache='directsync' discard='unmap'/>
<source dev='/dev/vg_san/vm1'/><target dev='vda' bus='virtio'/><iotune><total_iops_sec>700</total_iops_sec></iotune>`+
			`<serial>db-1</serial><boot order='2'/></disk>`)
	return bytes.Replace(doc, []byte("<os>"), []byte("<genid>"+genID+"</genid><os>"), 1)
}

// staysTuned checks the settings of tunedVM1, and the tag and read-ahead of the volume that the definition names.
func staysTuned(r *rig.Rig, h *cluster.Host) {
	r.T.Helper()
	doc, err := os.ReadFile(h.Dir + "/etc/libvirt/qemu/vm1.xml")
	require.NoError(r.T, err)
	text := strings.ReplaceAll(string(doc), "'", `"`)
	for _, setting := range []string{`snapshot="no"`, `cache="directsync"`, ">700<", ">db-1<", `order="2"`} {
		assert.Contains(r.T, text, setting)
	}
	isRaw := strings.Contains(text, `type="raw"`)
	assert.Equal(r.T, isRaw, strings.Contains(text, `discard="unmap"`), "the hosts' QEMU can corrupt a qcow2 image with that setting")
	assert.Contains(r.T, r.Tags(r.Declared(h)[0][0]), ownTag)
	properties, err := r.A.Engine().Properties(ctx, r.LookUp(r.Declared(h)[0][0]))
	require.NoError(r.T, err)
	assert.Equal(r.T, model.Properties{ReadAhead: 1 << 20}, properties)
}

func TestCommandsKeepTagsAndSettings(t *testing.T) {
	suite.Ordinary(t)
	thin := api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two", Thin: true}
	for name, tt := range map[string]struct {
		kind string
		args any
		live bool
	}{
		"move":                  {api.KindVolumeMove, rig.MoveArgs, false},
		"move, running":         {api.KindVolumeMove, rig.MoveArgs, true},
		"move and convert":      {api.KindVolumeMove, thin, false},
		"guest move":            {api.KindGuestMove, rig.GuestMoveArgs, false},
		"with volumes":          {api.KindGuestMove, rig.WithVolumes, false},
		"with volumes, running": {api.KindGuestMove, rig.WithVolumes, true},
		"resize":                {api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: 2 * rig.Size}, false},
		"template":              {api.KindVolumeTemplate, rig.TemplateArgs, false},
		"overwrite":             {api.KindVolumeCopy, api.CopyArgs{Source: "vg_two/other", Destination: "vg_san/vm1", Overwrite: true}, false},
		"erase":                 {api.KindVolumeErase, api.EraseArgs{Volume: "vg_san/vm1"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := rig.New(t)
			r.AddVolume("vg_two", "other", rig.Size)
			r.ChangeLV("--addtag", ownTag, "--readahead", "2048", "vg_san/vm1")
			for _, h := range r.Cluster.Hosts {
				_, err := h.Virt.Define(ctx, tunedVM1())
				require.NoError(t, err)
			}
			if tt.live {
				r.StartVM1()
			}
			r.Completes(tt.kind, tt.args)
			staysTuned(r, r.B)
		})
	}
}

func TestRestoreKeepsTagsAndRenewsGenID(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	s, args := r.BackupSeries()
	s.XML = tunedVM1()
	s.Add(t, 1)
	r.ChangeLV("--addtag", ownTag, "--readahead", "2048", "vg_san/vm1")
	for range 2 {
		previous := r.FileOnA("etc/libvirt/qemu/vm1.xml")
		r.Completes(api.KindBackupRestore, args)
		staysTuned(r, r.A)
		_, rest, found := strings.Cut(r.FileOnA("etc/libvirt/qemu/vm1.xml"), "<genid>")
		require.True(t, found)
		assert.NotContains(t, genID+previous, rest[:len(genID)])
	}
}

func TestRestoreNamesTheBaseOfAReplacedVolume(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	s, args := r.BackupSeries()
	s.Add(t, 1)
	r.AddVolume("vg_san", "base", rig.Size)
	require.NoError(t, os.WriteFile(r.Data("vg_san/vm1"), san.Qcow2Image(rig.Size, "/dev/vg_san/base", "raw"), 0o600))
	r.RedefineVM1(cluster.Disk{Path: "vm1", Format: "qcow2"})
	assert.Contains(t, r.Completes(api.KindBackupRestore, args), "no longer uses the backing image vg_san/base")
}

func TestReplacedVolumeStaysReadable(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	s, args := r.BackupSeries()
	s.Add(t, 1)
	r.RemoveDefinition(r.B)
	r.Completes(api.KindBackupRestore, args)
	r.Completes(api.KindVolumeCopy, rig.CopyArgs)
	assert.True(t, bytes.Equal(rig.Pattern(), r.Content("vg_two/copy")))
	assert.NotContains(t, r.Tags("vg_two/copy"), model.TagSuperseded)

	export := api.ExportArgs{Volume: "vg_san/vm1", File: t.TempDir() + "/old.raw"}
	r.Completes(api.KindVolumeExport, export)
	exported, err := os.ReadFile(export.File)
	require.NoError(t, err)
	assert.True(t, bytes.Equal(rig.Pattern(), exported))

	attach := api.AttachArgs{Guest: "vm1", Volume: "vg_san/vm1", Live: true, Config: true}
	r.StartVM1()
	r.Rejects(api.KindGuestAttach, attach, "specify --read-only")
	attach.ReadOnly = true
	r.Completes(api.KindGuestAttach, attach)
	assert.Equal(t, "sh", r.State(r.A, "vg_san/vm1"))
	require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
	r.StartVM1()
	r.Completes(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vg_san/vm1", Live: true, Config: true})
	require.Eventually(t, func() bool {
		r.A.Engine().Kick()
		return len(r.A.Engine().HoldsBy(cluster.UUID(1))) == 1
	}, cluster.Patience, time.Millisecond)
	r.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/vm1"})
}

// Only the record names the volume: the hosts that define the guest are down.
func TestRecordProtectsVolumes(t *testing.T) {
	suite.Ordinary(t)
	r, _ := rig.NewRegistered(t)
	r.A.PowerCut()
	r.Expire()
	for _, name := range []string{"kvm-b", "kvm-c"} {
		r.Cluster.Hosts[name].StopDaemon()
		require.NoError(t, os.RemoveAll(r.Cluster.Hosts[name].Dir+"/etc/libvirt/qemu/vm1.xml"))
	}
	r.Cluster.Hosts["kvm-c"].PowerCut()
	r.Expire()
	r.B.StartDaemon()
	v, err := r.B.Engine().Lookup(ctx, "vg_san/vm1")
	require.NoError(t, err)
	content := r.B.Engine().Describe(ctx, v, "")
	content.Uses = nil // in case this host has installed the definition already
	require.ErrorContains(t, content.Unreferenced(), "is a disk of guest vm1, which is registered")
	_, err = r.Ask(r.B, api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/vm1"})
	require.ErrorContains(t, err, "is a disk of guest vm1")
}

func TestSnapshotDefinitionProtectsVolumes(t *testing.T) {
	suite.Ordinary(t)
	m := rig.NewDiskModel(rig.New(t), "raw")
	m.AddVolume("vg_two", "iso", rig.Size)
	m.RemoveDefinition(m.B)
	m.Completes(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/iso", ReadOnly: true})
	m.Snapshot("one")
	m.Completes(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vg_two/iso"})
	m.Rejects(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_two/iso"}, "snapshot one of guest vm1 restores")
	m.Delete("one")
	m.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_two/iso"})
}

func TestCopyAndCompactRunWhereTheGuestIsSaved(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.SparseImage(r)
	cluster.Define(t, r.B, "vm1", 1, cluster.Disk{Path: "vm1", Format: "qcow2"})
	r.PutFile(r.B, strings.TrimPrefix(r.B.SavedDir(), r.B.Dir)+"/vm1.save", "")
	for kind, args := range map[string]any{api.KindVolumeCopy: rig.CopyArgs, api.KindVolumeCompact: rig.CompactArgs} {
		r.Rejects(kind, args, "--host kvm-b")
		host, err := r.Place(r.A, kind, args)
		require.NoError(t, err)
		assert.Equal(t, "kvm-b", host)
	}
}

func TestOverwriteRespectsTheEndOfADeclaredChain(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), false)
	m.Completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/overlay", Backing: "vg_san/vm1"})
	doc := guestXML("vm1", 1, "", strings.Replace(diskXML("top", "qcow2", ""), "<target", "<backingStore/><target", 1))
	_, err := m.B.Virt.Define(ctx, doc)
	require.NoError(t, err)
	m.Completes(api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/overlay", Destination: "vg_san/top", Overwrite: true})
	assert.Equal(t, [][]string{{"vg_san/top", "vg_san/vm1"}}, m.Declared(m.B))
}

func TestResizeAfterCrashRemovesInconsistentBitmaps(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.SparseImage(r)
	image := r.Data("vg_san/vm1")
	size := int64(len(r.Content("vg_san/vm1")))
	for _, name := range []string{"virtlvm-1", "foreign"} {
		rig.QEMUTool(t, "qemu-img", "bitmap", "--add", image, name)
	}
	require.Error(t, exec.Command("qemu-io", "-f", "qcow2", "-c", "sigraise 9", image).Run())
	r.Images.KeepSize(image, size)
	require.Contains(t, string(rig.QEMUTool(t, "qemu-img", "info", image)), "in-use")
	r.Completes(api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: rig.Size, Add: true})
	_, info := r.Images.Open("/dev/vg_san/vm1", "qcow2")
	assert.Equal(t, fmt.Sprint(rig.ThinVirtual+rig.Size, " []"), fmt.Sprint(info.Size, " ", info.Specific.Data.Bitmaps))
}

func TestLeftoverLayerTagIsNoDeadEnd(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_san", "layer", rig.Size)
	r.ChangeLV("--addtag", model.TagFrozen, "--addtag", model.TagShared, "--addtag", model.TagLayer+cluster.UUID(9), "vg_san/layer")
	r.Rejects(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/layer"}, "run 'virtlvm volume flatten vg_san/layer'")
	r.Completes(api.KindVolumeFlatten, api.FlattenArgs{Volume: "vg_san/layer"})
	r.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/layer"})
}

func TestLiveMoveKeepsActivationSkip(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	r.ChangeLV("--setactivationskip", "y", "--readahead", "none", "vg_san/vm1")
	r.Completes(api.KindVolumeMove, rig.MoveArgs)
	properties, err := r.A.Engine().Properties(ctx, r.LookUp("vg_two/vm1"))
	require.NoError(t, err)
	assert.Equal(t, model.Properties{ActivationSkip: true, NoReadAhead: true}, properties)
}

// The disk was attached to the running guest only, so no definition has it.
func TestManagedSaveImageProtectsItsOwnDisks(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_san", "data", rig.Size)
	r.AddVolume("vg_two", "other", rig.Size)
	doc := append(cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "data"}), 0)
	header := append([]byte("LibvirtQemudSave"), make([]byte, 76)...)
	binary.NativeEndian.PutUint32(header[20:], uint32(len(doc)))
	r.PutFile(r.B, strings.TrimPrefix(r.B.SavedDir(), r.B.Dir)+"/vm1.save", string(header)+string(doc)+"memory")
	for kind, args := range map[string]any{
		api.KindVolumeDelete: api.DeleteArgs{Volume: "vg_san/data"},
		api.KindVolumeErase:  api.EraseArgs{Volume: "vg_san/data"},
		api.KindVolumeResize: api.ResizeArgs{Volume: "vg_san/data", Size: rig.Size / 2, Shrink: true},
		api.KindVolumeCopy:   api.CopyArgs{Source: "vg_two/other", Destination: "vg_san/data", Overwrite: true},
	} {
		r.Rejects(kind, args, "on kvm-b and has a managed-save image")
	}
}

func TestDetachedVolumeStaysThin(t *testing.T) {
	suite.Ordinary(t)
	m := rig.NewDiskModel(rig.New(t), "thin")
	before := m.Tags("vg_two/thin")
	m.Completes(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vda"})
	assert.Equal(t, before, m.Tags("vg_two/thin"))
}
