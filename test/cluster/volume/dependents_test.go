package volume

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// What depends on vg_san/old is found wherever it is named, and nothing else blocks its deletion.
func TestDependents(t *testing.T) {
	suite.Ordinary(t)
	overlay := func(r *rig.Rig, spec san.LVSpec, backing, format string) {
		_, err := r.Cluster.SAN.AddLV("vg_san", spec)
		require.NoError(r.T, err)
		require.NoError(r.T, os.WriteFile(r.Data("vg_san/"+spec.Name), san.Qcow2Image(rig.Size, backing, format), 0o600))
	}
	guest := func(spec san.LVSpec, backing, format string) func(*rig.Rig) {
		return func(r *rig.Rig) {
			overlay(r, san.LVSpec{Name: "mid"}, "/dev/vg_san/old", "raw")
			overlay(r, spec, backing, "qcow2")
			cluster.Define(r.T, r.B, "vm2", 2, cluster.Disk{Path: "top", Format: format})
		}
	}
	definition := func(doc []byte) func(*rig.Rig) {
		return func(r *rig.Rig) {
			require.NoError(r.T, os.WriteFile(filepath.Join(r.B.Dir, "top.qcow2"), san.Qcow2Image(rig.Size, "/dev/vg_san/old", "raw"), 0o600))
			require.NoError(r.T, os.WriteFile(filepath.Join(r.B.Dir, "etc/libvirt/qemu/vm2.xml"), doc, 0o600))
		}
	}
	disk := func(kind, source string) func(*rig.Rig) {
		return definition(guestXML("vm2", 2, "", "<disk type='"+kind+"'><driver type='qcow2'/><source "+source+"/><target dev='vda'/></disk>"))
	}
	const backing, unknown = "is a backing image of disk vda of guest vm2, which is defined on kvm-b", "may be used by guest vm2"
	top := san.LVSpec{Name: "top"}
	for name, tt := range map[string]struct {
		setUp   func(*rig.Rig)
		refusal string
	}{
		"two headers down":        {guest(top, "/dev/mapper/vg_san-mid", "qcow2"), backing},
		"a relative name":         {guest(top, "old", "qcow2"), backing},
		"a json name":             {guest(top, `json:{"file.filename":"/dev/vg_san/old"}`, "qcow2"), backing},
		"an overlay on RAID":      {guest(san.LVSpec{Name: "top", Type: "raid1"}, "/dev/vg_san/old", "qcow2"), backing},
		"an overlay in a file":    {disk("file", "file='/top.qcow2'"), backing},
		"a header on a raw disk":  {guest(top, "/dev/vg_san/old", "raw"), ""},
		"a cycle elsewhere":       {guest(top, "/dev/vg_san/top", "qcow2"), ""},
		"an unknown protocol":     {guest(top, "what:ever", "qcow2"), unknown},
		"a missing file":          {disk("file", "file='/gone.qcow2'"), ""},
		"an undefined pool":       {disk("volume", "pool='p' volume='x.iso'"), ""},
		"its name in such a pool": {disk("volume", "pool='p' volume='old'"), unknown},
		"a broken definition":     {definition([]byte("<domain><source dev='/dev/vg_san/vm1'")), ""},
		"its name in such a one":  {definition([]byte("<domain><source dev='/dev/vg_san/old'")), unknown},
		"a detached overlay": {func(r *rig.Rig) {
			overlay(r, san.LVSpec{Name: "top", Tags: []string{model.TagFormat + "qcow2"}}, "/dev/vg_san/old", "raw")
		}, "is a backing image of vg_san/top"},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			r.AddVolume("vg_san", "old", rig.Size)
			tt.setUp(r)
			_, err := r.Ask(r.A, api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/old"})
			if tt.refusal == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorContains(t, err, tt.refusal)
			assert.Empty(t, r.B.Engine().Holding())
		})
	}
}

func TestUnrecognisedDiskIsNotCopied(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	require.NoError(t, os.WriteFile(filepath.Join(r.B.Dir, "etc/libvirt/qemu/vm1.xml"),
		guestXML("vm1", 1, "", diskXML("vm1", "raw", "<future/>")), 0o600))
	for kind, args := range map[string]any{
		api.KindVolumeMove: rig.MoveArgs, api.KindVolumeCopy: rig.CopyArgs, api.KindVolumeErase: api.EraseArgs{Volume: "vg_san/vm1"},
	} {
		_, err := r.Ask(r.A, kind, args)
		require.ErrorContains(t, err, "<future>, which virtlvm does not recognise", kind)
	}
}

func TestMoveConvertsByRemoteDefinition(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Image("vg_san/vm1")
	rig.Undefine(t, r.A)
	cluster.Define(t, r.B, "vm1", 1, cluster.Disk{Path: "vm1", Format: "qcow2"})
	assert.Contains(t, r.Completes(api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two", Format: "raw"}),
		rig.AlsoOnB("vg_two/vm1"))
	assert.True(t, bytes.Equal(make([]byte, rig.Size/2), r.Content("vg_two/vm1")))
	doc, err := os.ReadFile(filepath.Join(r.B.Dir, "etc/libvirt/qemu/vm1.xml"))
	require.NoError(t, err)
	assert.NotContains(t, string(doc), "qcow2")
}

func TestMoveNamesUnreachableHosts(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	r.B.StopDaemon()
	assert.Contains(t, r.Completes(api.KindVolumeMove, rig.MoveArgs), "warning: definitions on kvm-b were not updated")
}

func TestOverwriteKeepsTheGuestStartable(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_two", "plain", rig.Size/2)
	restore := api.CopyArgs{Source: "vg_two/plain", Destination: "vg_san/vm1", Overwrite: true, ToFormat: "qcow2"}
	_, err := r.Ask(r.A, api.KindVolumeCopy, restore)
	require.ErrorContains(t, err, "expects format raw")
	_, err = r.B.Virt.Define(ctx, guestXML("vm1", 1, "", diskXML("vm1", "raw", "<encryption format='luks'/>")))
	require.NoError(t, err)
	restore.ToFormat = ""
	_, err = r.Ask(r.A, api.KindVolumeCopy, restore)
	require.ErrorContains(t, err, "expects an encrypted image")
}
