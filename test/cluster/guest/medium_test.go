package guest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// withCDDrives starts vm1 with vg_two/old in drive hdc, an empty drive hdd and a network disk vdb.
func withCDDrives(r *rig.Rig) {
	r.AddVolume("vg_two", "old", rig.Size)
	r.AddVolume("vg_two", "iso", rig.Size)
	r.ExtendVM1(r.A, "", `<disk type='block' device='cdrom'><source dev='/dev/vg_two/old'/><target dev='hdc' bus='ide'/></disk>
		<disk type='file' device='cdrom'><target dev='hdd' bus='ide'/></disk>
		<disk type='network' device='disk'><source protocol='nbd' name='n'/><target dev='vdb'/></disk>`)
	r.StartVM1()
}

var replaceMedium = api.AttachArgs{Guest: "vm1", Volume: "vg_two/iso", Target: "hdc", Live: true, Config: true}

func TestMediumInsertAndEject(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	withCDDrives(r)
	v := r.MustAsk(r.A, api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/iso", CDROM: true, Live: true, Config: true}).End()
	require.Equal(t, "inserted vg_two/iso into CD drive hdd of guest vm1, both live and in its definition", v.Reason)
	assert.Equal(t, "sh", r.State(r.A, "vg_two/iso"))
	_, err := r.Ask(r.A, api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/old", CDROM: true})
	require.ErrorContains(t, err, "no empty CD drive")
	_, err = r.Ask(r.A, api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/old", CDROM: true, Target: "vda"})
	require.ErrorContains(t, err, "no CD drive vda")

	for disk, volume := range map[string]string{"hdd": "vg_two/iso", "vg_two/old": "vg_two/old"} {
		v = r.MustAsk(r.A, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: disk, Live: true, Config: true}).End()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
		// A concurrent pass can briefly adopt the volume again from an older observation.
		assert.Eventually(t, func() bool { return r.State(r.A, volume) == "off" }, time.Minute, time.Millisecond)
	}
	assert.Len(t, r.Definition().Drives, 4)
	assert.Len(t, r.Disks(), 1)
	_, err = r.Ask(r.A, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "hdd"})
	require.ErrorContains(t, err, "is empty")

	v = r.MustAsk(r.A, api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/iso"}).End()
	assert.Contains(t, v.Reason, "as disk vdc", "vdb is a network disk")
}

func TestMediumReplaceCrashes(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, withCDDrives, func(t *testing.T, r *rig.Rig) {
		v := r.MustAsk(r.A, api.KindGuestAttach, replaceMedium).End()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.Equal(t, "/dev/vg_two/iso", r.Disks()["hdc"])
		assert.Equal(t, "sh", r.State(r.A, "vg_two/iso"))
		assert.Equal(t, "off", r.State(r.A, "vg_two/old"))
		r.Released(r.A)
	})
}

func TestMediumRestoredOnFailure(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	withCDDrives(r)
	r.IgnoresDetach = true
	v := r.MustAsk(r.A, api.KindGuestAttach, replaceMedium).End()
	require.Equal(t, command.NotDone, v.Outcome, v.Reason)
	assert.Equal(t, "/dev/vg_two/old", r.Disks()["hdc"])
	assert.Equal(t, "off", r.State(r.A, "vg_two/iso"))
	assert.Equal(t, "sh", r.State(r.A, "vg_two/old"))
}

func TestMediumOutsideLVMAndOtherDevices(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_two", "vars", rig.Size)
	r.ExtendVM1(r.A, "<nvram type='block'><source dev='/dev/vg_two/vars'/></nvram>",
		"<disk type='file' device='cdrom'><source file='/srv/a.iso'/><target dev='hdc' bus='ide'/></disk>")
	for _, disk := range []string{"nvram", "vg_two/vars"} {
		_, err := r.Ask(r.A, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: disk})
		require.ErrorContains(t, err, "not a disk")
	}
	v := r.MustAsk(r.A, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "hdc"}).End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.True(t, r.Definition().Drives[1].Empty)
}
