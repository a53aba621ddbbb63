package cluster

import (
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/test/cluster/suite"
)

// addBridge gives a host the Linux bridge br0.
func addBridge(t *testing.T, h *Host, filtering string) {
	dir := h.dir + "/sys/class/net/br0/bridge"
	require.NoError(t, os.MkdirAll(dir, 0o755))
	writeFiles(t, dir, map[string]string{"vlan_filtering": filtering})
}

func TestGuestSetReachesEveryHost(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.must(api.KindGuestCreate, s.newGuestNamed("", "web", "vg_san").Args)
		s.must(api.KindHAEnable, api.HAArgs{Guest: "web"})
		s.must(api.KindGuestStart, api.StartArgs{Guest: "web", On: "kvm-b"})
		addBridge(t, s.a, "1")
		addBridge(t, s.b, "1")
		set := api.GuestSetArgs{Guest: "web", CPUs: 2, Memory: 64 << 20, AddNetworks: []string{"br0,vlan=42", "default,portgroup=dmz"}, AddCDROM: true}
		assert.Contains(t, s.must(api.KindGuestSet, set).Outcome, "pending until")
		assert.Regexp(t, `(?s)<tag id=.42.*portgroup=.dmz`, s.definitionOf(s.a, "web"))
		s.must(api.KindGuestReboot, api.StopArgs{Guest: "web"})
		assert.Equal(t, "nothing changed: guest web already has these settings", s.must(api.KindGuestSet, set).Outcome)
		e, _ := s.b.Node().Registry.Lookup("web")
		assert.True(t, e.Guest.Run.Open && e.Guest.Run.Wanted)
		assert.Empty(t, e.Guest.Run.Attempts, "a reboot is no failure")

		addBridge(t, s.a, "0")
		before := s.definitionOf(s.b, "web")
		for want, a := range map[string]api.GuestSetArgs{
			"from 1 to 4094": {Network: "br0,vlan=4095", Interface: "br0"}, "would ignore the tag": {AddNetworks: []string{"br0,vlan=7"}},
			"no port group": {AddNetworks: []string{"default,portgroup=lan"}}, "several such": {Network: "br0"}, "unknown option": {AddNetworks: []string{"br0,vlna=7"}},
			"cannot apply VLAN 7": {AddNetworks: []string{"default,vlan=7"}},
			"no boot device":      {Boot: []string{"vdz"}}, "invalid memory": {Memory: 5}, "control characters": {Description: new("\x1b")},
		} {
			a.Guest, a.CPUs = "web", 3
			assert.Contains(t, s.Submit("kvm-a", api.KindGuestSet, a).Error, want)
		}
		assert.Equal(t, before, s.definitionOf(s.b, "web"))
		assert.Contains(t, s.Submit("kvm-a", api.KindGuestMigrate, api.MigrateArgs{Guest: "web", To: "kvm-a"}).Error, "would ignore the tag")
		s.must(api.KindGuestStop, api.StopArgs{Guest: "web"})
		assert.Contains(t, s.Submit("kvm-a", api.KindGuestStart, api.StartArgs{Guest: "web", On: "kvm-a"}).Error, "would ignore the tag")

		s.addGuest(1)
		s.must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Network: "default,mac=" + importedMAC})
		assert.Contains(t, s.Submit("kvm-a", api.KindGuestSet, api.GuestSetArgs{Guest: "web", AddNetworks: []string{"default,mac=" + importedMAC}}).Error, "already has the MAC")
	})
}

func TestDeleteProtectionSurvivesOtherCommands(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.must(api.KindSnapshotCreate, api.SnapshotCreateArgs{Guest: "vm1", Name: "one"})
		s.must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Protect: new(true)})
		s.must(api.KindSnapshotRevert, ofVM1("one"))
		s.must(api.KindSnapshotDelete, ofVM1("one"))
		s.must(api.KindGuestRegister, map[string]string{"guest": "vm1"})
		s.must(api.KindGuestUnregister, map[string]string{"guest": "vm1"})
		s.must(api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two"})
		s.must(api.KindGuestRename, api.GuestRenameArgs{Guest: "vm1", Name: "web"})
		assert.Contains(t, s.Submit("kvm-b", api.KindGuestDelete, api.GuestDeleteArgs{Guest: "web"}).Error, "delete protection")
		assert.Contains(t, s.Submit("kvm-b", api.KindVolumeErase, api.EraseArgs{Volume: "vg_two/vm1"}).Error, "delete protection")
		assert.Contains(t, s.must(api.KindGuestSet, api.GuestSetArgs{Guest: "web", Protect: new(false)}).Outcome, "can now be deleted")
		s.must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "web"})
	})
}

func TestResizeEnlargesTheMetadataCache(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.must(api.KindGuestCreate, s.newGuestNamed("", "web", "vg_san").Args)
		s.must(api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/web-vda", Size: 1 << 40})
		cache := strconv.Itoa(132 << 20)
		assert.Contains(t, s.definitionOf(s.b, "web"), cache)
		s.must(api.KindSnapshotCreate, api.SnapshotCreateArgs{Guest: "web"})
		doc := s.definitionOf(s.b, "web")
		assert.Equal(t, 2, strings.Count(doc, cache), doc)
	})
}

func TestWindowsGetsTheFeaturesOfAllHosts(t *testing.T) {
	suite.Ordinary(t)
	r := newImportRig(t)
	r.addTemplate()
	r.adapt = func(h *Host, d *deps.Deps) {
		d.Virt = otherPlatform{d.Virt, func(p *platform.Host) {
			if p.HyperV = []string{"relaxed", "vpindex", "stimer", "reenlightenment"}; h == r.a {
				p.HyperV = append(p.HyperV, "synic")
			}
		}, []string{"default"}}
	}
	r.completes(api.KindGuestCreate, api.GuestCreateArgs{Name: "win", OS: "windows", CDROM: "vg_san/base", Drivers: "vg_san/base", VG: "vg_san"})
	doc := r.definitionOf(r.a, "win")
	for _, part := range []string{"<relaxed", "<vpindex", "hypervclock", "localtime", "<tpm", "<genid>", `enabled=.yes. name=.enrolled-keys`, "sdb", "listen type=.socket"} {
		assert.Regexp(t, part, doc)
	}
	assert.NotRegexp(t, "synic|stimer|reenlightenment", doc)
}

// An edit that stays on one host would conflict with the definition that the holder of the record stores, as in a revert.
func TestEditsAreRefusedWhileAnotherHostHoldsTheRecord(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.must(api.KindGuestRegister, map[string]string{"guest": "vm1"})
		s.must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/data", Size: 4 << 20})
		edits := []struct {
			kind string
			args any
		}{
			{api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Description: new("new")}},
			{api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/data", Target: "vdb"}},
			{api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb"}},
		}
		for _, edit := range edits {
			before, w := s.definitionOf(s.a, "vm1"), activation.Work{Key: "kvm-b-99"}
			_, err := s.b.Engine().Acquire(ctx, w, "vg_san/"+model.RecordLV(UUID(1)), model.RoleMirror)
			require.NoError(t, err)
			refused := s.Submit("kvm-a", edit.kind, edit.args)
			assert.Contains(t, refused.Error+refused.Outcome, "another operation on guest", edit.kind)
			assert.Equal(t, before, s.definitionOf(s.a, "vm1"), edit.kind)

			require.NoError(t, s.b.Engine().ReleaseHolds(ctx, w.Key))
			s.must(edit.kind, edit.args)
			assert.NotEqual(t, before, s.definitionOf(s.b, "vm1"), edit.kind)
			assert.Empty(t, s.a.Engine().Holding(), edit.kind)
		}
	})
}
