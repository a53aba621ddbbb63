package cluster

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// What depends on vg_san/old is found wherever it is named, and nothing else blocks its deletion.
func TestDependents(t *testing.T) {
	suite.Ordinary(t)
	overlay := func(r *rig, spec san.LVSpec, backing, format string) {
		_, err := r.c.SAN.AddLV("vg_san", spec)
		require.NoError(r.t, err)
		require.NoError(r.t, os.WriteFile(r.data("vg_san/"+spec.Name), san.Qcow2Image(rigSize, backing, format), 0o600))
	}
	guest := func(spec san.LVSpec, backing, format string) func(*rig) {
		return func(r *rig) {
			overlay(r, san.LVSpec{Name: "mid"}, "/dev/vg_san/old", "raw")
			overlay(r, spec, backing, "qcow2")
			define(r.t, r.b, "vm2", 2, Disk{Path: "top", Format: format})
		}
	}
	definition := func(doc []byte) func(*rig) {
		return func(r *rig) {
			require.NoError(r.t, os.WriteFile(filepath.Join(r.b.dir, "top.qcow2"), san.Qcow2Image(rigSize, "/dev/vg_san/old", "raw"), 0o600))
			require.NoError(r.t, os.WriteFile(filepath.Join(r.b.dir, "etc/libvirt/qemu/vm2.xml"), doc, 0o600))
		}
	}
	disk := func(kind, source string) func(*rig) {
		return definition(guestXML("vm2", 2, "", "<disk type='"+kind+"'><driver type='qcow2'/><source "+source+"/><target dev='vda'/></disk>"))
	}
	const backing, unknown = "is a backing image of disk vda of guest vm2, which is defined on kvm-b", "may be used by guest vm2"
	top := san.LVSpec{Name: "top"}
	for name, tt := range map[string]struct {
		setUp   func(*rig)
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
		"a detached overlay": {func(r *rig) {
			overlay(r, san.LVSpec{Name: "top", Tags: []string{model.TagFormat + "qcow2"}}, "/dev/vg_san/old", "raw")
		}, "is a backing image of vg_san/top"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.volume("vg_san", "old", rigSize)
			tt.setUp(r)
			_, err := r.ask(r.a, api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/old"})
			if tt.refusal == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorContains(t, err, tt.refusal)
			assert.Empty(t, r.b.Engine().Holding())
		})
	}
}

func TestUnrecognisedDiskIsNotCopied(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	require.NoError(t, os.WriteFile(filepath.Join(r.b.dir, "etc/libvirt/qemu/vm1.xml"), guestXML("vm1", 1, "", diskXML("vm1", "raw", "<future/>")), 0o600))
	for kind, args := range map[string]any{api.KindVolumeMove: moveArgs, api.KindVolumeCopy: copyArgs, api.KindVolumeErase: api.EraseArgs{Volume: "vg_san/vm1"}} {
		_, err := r.ask(r.a, kind, args)
		require.ErrorContains(t, err, "<future>, which virtlvm does not recognise", kind)
	}
}

func TestMoveConvertsByRemoteDefinition(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.image("vg_san/vm1")
	undefine(t, r.a)
	define(t, r.b, "vm1", 1, Disk{Path: "vm1", Format: "qcow2"})
	assert.Contains(t, r.completes(api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two", Format: "raw"}), alsoOnB("vg_two/vm1"))
	assert.True(t, bytes.Equal(make([]byte, rigSize/2), r.content("vg_two/vm1")))
	doc, err := os.ReadFile(filepath.Join(r.b.dir, "etc/libvirt/qemu/vm1.xml"))
	require.NoError(t, err)
	assert.NotContains(t, string(doc), "qcow2")
}

func TestMoveNamesUnreachableHosts(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.startVM1()
	r.b.StopDaemon()
	assert.Contains(t, r.completes(api.KindVolumeMove, moveArgs), "warning: definitions on kvm-b were not updated")
}

func TestOverwriteKeepsTheGuestStartable(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.volume("vg_two", "plain", rigSize/2)
	restore := api.CopyArgs{Source: "vg_two/plain", Destination: "vg_san/vm1", Overwrite: true, ToFormat: "qcow2"}
	_, err := r.ask(r.a, api.KindVolumeCopy, restore)
	require.ErrorContains(t, err, "expects format raw")
	_, err = r.b.Virt.Define(ctx, guestXML("vm1", 1, "", diskXML("vm1", "raw", "<encryption format='luks'/>")))
	require.NoError(t, err)
	restore.ToFormat = ""
	_, err = r.ask(r.a, api.KindVolumeCopy, restore)
	require.ErrorContains(t, err, "expects an encrypted image")
}
