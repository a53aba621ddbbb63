package guest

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
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// addBridge gives a host the Linux bridge br0.
func addBridge(t *testing.T, h *cluster.Host, filtering string) {
	dir := h.Dir + "/sys/class/net/br0/bridge"
	require.NoError(t, os.MkdirAll(dir, 0o755))
	rig.WriteFiles(t, dir, map[string]string{"vlan_filtering": filtering})
}

func TestGuestSetReachesEveryHost(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.Must(api.KindGuestCreate, newGuestNamed(s, "", "web", "vg_san").Args)
		s.Must(api.KindHAEnable, api.HAArgs{Guest: "web"})
		s.Must(api.KindGuestStart, api.StartArgs{Guest: "web", On: "kvm-b"})
		addBridge(t, s.A, "1")
		addBridge(t, s.B, "1")
		set := api.GuestSetArgs{
			Guest: "web", CPUs: 2, Memory: 64 << 20, AddNetworks: []string{"br0,vlan=42", "default,portgroup=dmz"}, AddCDROM: true,
		}
		assert.Contains(t, s.Must(api.KindGuestSet, set).Outcome, "pending until")
		assert.Regexp(t, `(?s)<tag id=.42.*portgroup=.dmz`, s.DefinitionOf(s.A, "web"))
		s.Must(api.KindGuestReboot, api.StopArgs{Guest: "web"})
		assert.Equal(t, "nothing changed: guest web already has these settings", s.Must(api.KindGuestSet, set).Outcome)
		e, _ := s.B.Node().Registry.Lookup("web")
		assert.True(t, e.Guest.Run.Open && e.Guest.Run.Wanted)
		assert.Empty(t, e.Guest.Run.Attempts, "a reboot is no failure")

		addBridge(t, s.A, "0")
		before := s.DefinitionOf(s.B, "web")
		for want, a := range map[string]api.GuestSetArgs{
			"from 1 to 4094": {Network: "br0,vlan=4095", Interface: "br0"}, "would ignore the tag": {AddNetworks: []string{"br0,vlan=7"}},
			"no port group": {AddNetworks: []string{"default,portgroup=lan"}}, "several such": {Network: "br0"},
			"unknown option":      {AddNetworks: []string{"br0,vlna=7"}},
			"cannot apply VLAN 7": {AddNetworks: []string{"default,vlan=7"}},
			"no boot device":      {Boot: []string{"vdz"}}, "invalid memory": {Memory: 5}, "control characters": {Description: new("\x1b")},
		} {
			a.Guest, a.CPUs = "web", 3
			assert.Contains(t, s.Submit("kvm-a", api.KindGuestSet, a).Error, want)
		}
		assert.Equal(t, before, s.DefinitionOf(s.B, "web"))
		assert.Contains(t, s.Submit("kvm-a", api.KindGuestMigrate, api.MigrateArgs{Guest: "web", To: "kvm-a"}).Error, "would ignore the tag")
		s.Must(api.KindGuestStop, api.StopArgs{Guest: "web"})
		assert.Contains(t, s.Submit("kvm-a", api.KindGuestStart, api.StartArgs{Guest: "web", On: "kvm-a"}).Error, "would ignore the tag")

		s.AddGuest(1)
		s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Network: "default,mac=" + rig.ImportedMAC})
		assert.Contains(t, s.Submit("kvm-a", api.KindGuestSet,
			api.GuestSetArgs{Guest: "web", AddNetworks: []string{"default,mac=" + rig.ImportedMAC}}).Error, "already has the MAC")
	})
}

func TestDeleteProtectionSurvivesOtherCommands(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindSnapshotCreate, api.SnapshotCreateArgs{Guest: "vm1", Name: "one"})
		s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Protect: new(true)})
		s.Must(api.KindSnapshotRevert, rig.SnapshotOfVM1("one"))
		s.Must(api.KindSnapshotDelete, rig.SnapshotOfVM1("one"))
		s.Must(api.KindGuestRegister, map[string]string{"guest": "vm1"})
		s.Must(api.KindGuestUnregister, map[string]string{"guest": "vm1"})
		s.Must(api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two"})
		s.Must(api.KindGuestRename, api.GuestRenameArgs{Guest: "vm1", Name: "web"})
		assert.Contains(t, s.Submit("kvm-b", api.KindGuestDelete, api.GuestDeleteArgs{Guest: "web"}).Error, "delete protection")
		assert.Contains(t, s.Submit("kvm-b", api.KindVolumeErase, api.EraseArgs{Volume: "vg_two/vm1"}).Error, "delete protection")
		assert.Contains(t, s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "web", Protect: new(false)}).Outcome, "can now be deleted")
		s.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "web"})
	})
}

func TestResizeEnlargesTheMetadataCache(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.Must(api.KindGuestCreate, newGuestNamed(s, "", "web", "vg_san").Args)
		s.Must(api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/web-vda", Size: 1 << 40})
		cache := strconv.Itoa(132 << 20)
		assert.Contains(t, s.DefinitionOf(s.B, "web"), cache)
		s.Must(api.KindSnapshotCreate, api.SnapshotCreateArgs{Guest: "web"})
		doc := s.DefinitionOf(s.B, "web")
		assert.Equal(t, 2, strings.Count(doc, cache), doc)
	})
}

func TestWindowsGetsTheFeaturesOfAllHosts(t *testing.T) {
	suite.Ordinary(t)
	r := newImportRig(t)
	r.AddTemplate()
	r.Adapt = func(h *cluster.Host, d *deps.Deps) {
		d.Virt = otherPlatform{d.Virt, func(p *platform.Host) {
			if p.HyperV = []string{"relaxed", "vpindex", "stimer", "reenlightenment"}; h == r.A {
				p.HyperV = append(p.HyperV, "synic")
			}
		}, []string{"default"}}
	}
	r.Completes(api.KindGuestCreate, api.GuestCreateArgs{
		Name: "win", OS: "windows", CDROM: "vg_san/base", Drivers: "vg_san/base", VG: "vg_san",
	})
	doc := r.DefinitionOf(r.A, "win")
	for _, part := range []string{
		"<relaxed", "<vpindex", "hypervclock", "localtime", "<tpm", "<genid>", `enabled=.yes. name=.enrolled-keys`, "sdb", "listen type=.socket",
	} {
		assert.Regexp(t, part, doc)
	}
	assert.NotRegexp(t, "synic|stimer|reenlightenment", doc)
}

// An edit that stays on one host would conflict with the definition that the holder of the record stores, as in a revert.
func TestEditsAreRefusedWhileAnotherHostHoldsTheRecord(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestRegister, map[string]string{"guest": "vm1"})
		s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/data", Size: 4 << 20})
		edits := []struct {
			kind string
			args any
		}{
			{api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Description: new("new")}},
			{api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/data", Target: "vdb"}},
			{api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb"}},
		}
		for _, edit := range edits {
			before := s.DefinitionOf(s.A, "vm1")
			w := activation.Owner{Key: "holder"} // the hold of an unknown command would be released while the edit waits
			_, err := s.B.Engine().Acquire(ctx, w, "vg_san/"+model.RecordLV(cluster.UUID(1)), model.RoleMirror)
			require.NoError(t, err)
			refused := s.Submit("kvm-a", edit.kind, edit.args)
			assert.Contains(t, refused.Error+refused.Outcome, "another operation on guest", edit.kind)
			assert.Equal(t, before, s.DefinitionOf(s.A, "vm1"), edit.kind)

			require.NoError(t, s.B.Engine().ReleaseHolds(ctx, w.Key))
			s.Must(edit.kind, edit.args)
			assert.NotEqual(t, before, s.DefinitionOf(s.B, "vm1"), edit.kind)
			assert.Empty(t, s.A.Engine().Holding(), edit.kind)
		}
	})
}
