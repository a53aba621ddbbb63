package cluster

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
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

const (
	ownTag = "owner=db"
	genID  = "43dc0cf8-809b-4adb-9bea-a9abb5f3d90e"
)

// tunedVM1 returns a definition of vm1 whose disk has many settings.
func tunedVM1() []byte {
	doc := guestXML("vm1", 1, "", `<disk type='block' device='disk' snapshot='no'><driver name='qemu' type='raw' cache='directsync' discard='unmap'/>
<source dev='/dev/vg_san/vm1'/><target dev='vda' bus='virtio'/><iotune><total_iops_sec>700</total_iops_sec></iotune><serial>db-1</serial><boot order='2'/></disk>`)
	return bytes.Replace(doc, []byte("<os>"), []byte("<genid>"+genID+"</genid><os>"), 1)
}

// staysTuned checks the settings of tunedVM1, and the tag and read-ahead of the volume that the definition names.
func (r *rig) staysTuned(h *Host) {
	r.t.Helper()
	doc, err := os.ReadFile(h.dir + "/etc/libvirt/qemu/vm1.xml")
	require.NoError(r.t, err)
	for _, setting := range []string{`snapshot="no"`, `cache="directsync"`, `discard="unmap"`, ">700<", ">db-1<", `order="2"`} {
		assert.Contains(r.t, strings.ReplaceAll(string(doc), "'", `"`), setting)
	}
	assert.Contains(r.t, r.tags(r.declared(h)[0][0]), ownTag)
	properties, err := r.a.Engine().Properties(ctx, r.lookUp(r.declared(h)[0][0]))
	require.NoError(r.t, err)
	assert.Equal(r.t, model.Properties{ReadAhead: 1 << 20}, properties)
}

func TestCommandsKeepTagsAndSettings(t *testing.T) {
	suite.Ordinary(t)
	thin := api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two", Thin: true}
	for name, tt := range map[string]struct {
		kind string
		args any
		live bool
	}{
		"move":                  {api.KindVolumeMove, moveArgs, false},
		"move, running":         {api.KindVolumeMove, moveArgs, true},
		"move and convert":      {api.KindVolumeMove, thin, false},
		"guest move":            {api.KindGuestMove, guestMoveArgs, false},
		"with volumes":          {api.KindGuestMove, withVolumes, false},
		"with volumes, running": {api.KindGuestMove, withVolumes, true},
		"resize":                {api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: 2 * rigSize}, false},
		"template":              {api.KindVolumeTemplate, templateArgs, false},
		"overwrite":             {api.KindVolumeCopy, api.CopyArgs{Source: "vg_two/other", Destination: "vg_san/vm1", Overwrite: true}, false},
		"erase":                 {api.KindVolumeErase, api.EraseArgs{Volume: "vg_san/vm1"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			r.volume("vg_two", "other", rigSize)
			r.changeLV("--addtag", ownTag, "--readahead", "2048", "vg_san/vm1")
			for _, h := range r.c.Hosts {
				_, err := h.Virt.Define(ctx, tunedVM1())
				require.NoError(t, err)
			}
			if tt.live {
				r.startVM1()
			}
			r.completes(tt.kind, tt.args)
			r.staysTuned(r.b)
		})
	}
}

func TestRestoreKeepsTagsAndRenewsGenID(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	s, args := r.backupSeries()
	s.XML = tunedVM1()
	s.Add(t, 1)
	r.changeLV("--addtag", ownTag, "--readahead", "2048", "vg_san/vm1")
	for range 2 {
		previous := r.fileOnA("etc/libvirt/qemu/vm1.xml")
		r.completes(api.KindBackupRestore, args)
		r.staysTuned(r.a)
		_, rest, found := strings.Cut(r.fileOnA("etc/libvirt/qemu/vm1.xml"), "<genid>")
		require.True(t, found)
		assert.NotContains(t, genID+previous, rest[:len(genID)])
	}
}

func TestRestoreNamesTheBaseOfAReplacedVolume(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	s, args := r.backupSeries()
	s.Add(t, 1)
	r.volume("vg_san", "base", rigSize)
	require.NoError(t, os.WriteFile(r.data("vg_san/vm1"), san.Qcow2Image(rigSize, "/dev/vg_san/base", "raw"), 0o600))
	r.redefineVM1(Disk{Path: "vm1", Format: "qcow2"})
	assert.Contains(t, r.completes(api.KindBackupRestore, args), "no longer uses the backing image vg_san/base")
}

func TestReplacedVolumeStaysReadable(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	s, args := r.backupSeries()
	s.Add(t, 1)
	r.undefine(r.b)
	r.completes(api.KindBackupRestore, args)
	r.completes(api.KindVolumeCopy, copyArgs)
	assert.True(t, bytes.Equal(pattern(), r.content("vg_two/copy")))
	assert.NotContains(t, r.tags("vg_two/copy"), model.TagSuperseded)

	export := api.ExportArgs{Volume: "vg_san/vm1", File: t.TempDir() + "/old.raw"}
	r.completes(api.KindVolumeExport, export)
	exported, err := os.ReadFile(export.File)
	require.NoError(t, err)
	assert.True(t, bytes.Equal(pattern(), exported))

	attach := api.AttachArgs{Guest: "vm1", Volume: "vg_san/vm1", Live: true, Config: true}
	r.startVM1()
	r.rejects(api.KindGuestAttach, attach, "specify --read-only")
	attach.ReadOnly = true
	r.completes(api.KindGuestAttach, attach)
	assert.Equal(t, "sh", r.state(r.a, "vg_san/vm1"))
	require.NoError(t, r.a.Virt.Destroy(ctx, "vm1"))
	r.startVM1()
	r.completes(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vg_san/vm1", Live: true, Config: true})
	require.Eventually(t, func() bool { r.a.Engine().Kick(); return len(r.a.Engine().HoldsBy(UUID(1))) == 1 }, patience, time.Millisecond)
	r.completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/vm1"})
}

// Only the record names the volume: the hosts that define the guest are down.
func TestRecordProtectsVolumes(t *testing.T) {
	suite.Ordinary(t)
	r, _ := registeredRig(t)
	r.a.PowerCut()
	r.expire()
	for _, name := range []string{"kvm-b", "kvm-c"} {
		r.c.Hosts[name].StopDaemon()
		require.NoError(t, os.RemoveAll(r.c.Hosts[name].dir+"/etc/libvirt/qemu/vm1.xml"))
	}
	r.c.Hosts["kvm-c"].PowerCut()
	r.expire()
	r.b.StartDaemon()
	v, err := r.b.Engine().Lookup(ctx, "vg_san/vm1")
	require.NoError(t, err)
	content := r.b.Engine().Describe(ctx, v, "")
	content.Uses = nil // in case this host has installed the definition already
	require.ErrorContains(t, content.Unreferenced(), "is a disk of guest vm1, which is registered")
	_, err = r.ask(r.b, api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/vm1"})
	require.ErrorContains(t, err, "is a disk of guest vm1")
}

func TestSnapshotDefinitionProtectsVolumes(t *testing.T) {
	suite.Ordinary(t)
	m := newDiskModel(newRig(t), "raw")
	m.volume("vg_two", "iso", rigSize)
	m.undefine(m.b)
	m.completes(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/iso", ReadOnly: true})
	m.snapshot("one")
	m.completes(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vg_two/iso"})
	m.rejects(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_two/iso"}, "snapshot one of guest vm1 restores")
	m.delete("one")
	m.completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_two/iso"})
}

func TestCopyAndCompactRunWhereTheGuestIsSaved(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	sparseImage(r)
	define(t, r.b, "vm1", 1, Disk{Path: "vm1", Format: "qcow2"})
	r.putFile(r.b, strings.TrimPrefix(r.b.savedDir(), r.b.dir)+"/vm1.save", "")
	for kind, args := range map[string]any{api.KindVolumeCopy: copyArgs, api.KindVolumeCompact: compactArgs} {
		r.rejects(kind, args, "--host kvm-b")
		host, err := r.place(r.a, kind, args)
		require.NoError(t, err)
		assert.Equal(t, "kvm-b", host)
	}
}

func TestOverwriteRespectsTheEndOfADeclaredChain(t *testing.T) {
	suite.Ordinary(t)
	m := linkedClone(newRig(t), false)
	m.completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/overlay", Backing: "vg_san/vm1"})
	doc := guestXML("vm1", 1, "", strings.Replace(diskXML("top", "qcow2", ""), "<target", "<backingStore/><target", 1))
	_, err := m.b.Virt.Define(ctx, doc)
	require.NoError(t, err)
	m.completes(api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/overlay", Destination: "vg_san/top", Overwrite: true})
	assert.Equal(t, [][]string{{"vg_san/top", "vg_san/vm1"}}, m.declared(m.b))
}

func TestResizeAfterCrashRemovesInconsistentBitmaps(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	sparseImage(r)
	image := r.data("vg_san/vm1")
	size := int64(len(r.content("vg_san/vm1")))
	for _, name := range []string{"virtlvm-1", "foreign"} {
		qemuTool(t, "qemu-img", "bitmap", "--add", image, name)
	}
	require.Error(t, exec.Command("qemu-io", "-f", "qcow2", "-c", "sigraise 9", image).Run())
	r.images.keepSize(image, size)
	require.Contains(t, string(qemuTool(t, "qemu-img", "info", image)), "in-use")
	r.completes(api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: rigSize, Add: true})
	_, info := r.images.open("/dev/vg_san/vm1", "qcow2")
	assert.Equal(t, fmt.Sprint(thinVirtual+rigSize, " []"), fmt.Sprint(info.Size, " ", info.Specific.Data.Bitmaps))
}

func TestLeftoverLayerTagIsNoDeadEnd(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.volume("vg_san", "layer", rigSize)
	r.changeLV("--addtag", model.TagFrozen, "--addtag", model.TagShared, "--addtag", model.TagLayer+UUID(9), "vg_san/layer")
	r.rejects(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/layer"}, "run 'virtlvm volume flatten'")
	r.completes(api.KindVolumeFlatten, api.FlattenArgs{Volume: "vg_san/layer"})
	r.completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/layer"})
}

func TestLiveMoveKeepsActivationSkip(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.startVM1()
	r.changeLV("--setactivationskip", "y", "--readahead", "none", "vg_san/vm1")
	r.completes(api.KindVolumeMove, moveArgs)
	properties, err := r.a.Engine().Properties(ctx, r.lookUp("vg_two/vm1"))
	require.NoError(t, err)
	assert.Equal(t, model.Properties{ActivationSkip: true, NoReadAhead: true}, properties)
}

// The disk was attached to the running guest only, so no definition has it.
func TestManagedSaveImageProtectsItsOwnDisks(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.volume("vg_san", "data", rigSize)
	r.volume("vg_two", "other", rigSize)
	doc := append(XML("vm1", UUID(1), Disk{Path: "vm1"}, Disk{Path: "data"}), 0)
	header := append([]byte("LibvirtQemudSave"), make([]byte, 76)...)
	binary.NativeEndian.PutUint32(header[20:], uint32(len(doc)))
	r.putFile(r.b, strings.TrimPrefix(r.b.savedDir(), r.b.dir)+"/vm1.save", string(header)+string(doc)+"memory")
	for kind, args := range map[string]any{
		api.KindVolumeDelete: api.DeleteArgs{Volume: "vg_san/data"},
		api.KindVolumeErase:  api.EraseArgs{Volume: "vg_san/data"},
		api.KindVolumeResize: api.ResizeArgs{Volume: "vg_san/data", Size: rigSize / 2, Shrink: true},
		api.KindVolumeCopy:   api.CopyArgs{Source: "vg_two/other", Destination: "vg_san/data", Overwrite: true},
	} {
		r.rejects(kind, args, "on kvm-b and has a managed-save image")
	}
}

func TestDetachedVolumeStaysThin(t *testing.T) {
	suite.Ordinary(t)
	m := newDiskModel(newRig(t), "thin")
	before := m.tags("vg_two/thin")
	m.completes(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vda"})
	assert.Equal(t, before, m.tags("vg_two/thin"))
}
