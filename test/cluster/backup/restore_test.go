package backup

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/backupfixture"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func notRestored(r *rig.Rig) {
	r.T.Helper()
	assert.Regexp(r.T, `/dev/vg_san/vm1[^-]`, r.FileOnA("etc/libvirt/qemu/vm1.xml"))
	assert.Empty(r.T, r.Tags("vg_san/vm1"))
	assert.Equal(r.T, "later", r.FileOnA("vm1_VARS.fd"))
	all, err := r.A.Engine().ManagedVolumes(ctx)
	require.NoError(r.T, err)
	assert.NotContains(r.T, fmt.Sprint(all), model.TagIncomplete)
}

func TestBackupRestoreToANewGuest(t *testing.T) {
	suite.Ordinary(t)
	for _, tt := range []struct {
		format, options string
		thin, encrypted bool
	}{
		{"raw", "driver=raw", false, false},
		{"raw", "driver=qcow2", true, false},
		{"raw", "driver=luks,key-secret=key", false, true},
		{"qcow2", "driver=qcow2,encrypt.key-secret=key", false, true},
	} {
		t.Run(tt.options[len("driver="):][:3], func(t *testing.T) {
			r := rig.New(t)
			s, args := r.BackupSeries()
			if s.Disk.Format = tt.format; tt.encrypted {
				s.Disk.Encryption = api.Encryption{Format: "luks", UUID: rig.DiskSecret}
			}
			args.Backup, args.Name, args.ToVG, args.Thin = s.Add(t, 3)[1], "new", "vg_two", tt.thin
			r.Completes(api.KindBackupRestore, args)
			s.Matches(t, args.Backup, tt.options+",file.filename="+r.Data(r.RestoredVolume("new")))
			assert.Equal(t, tt.thin, slices.Contains(r.Tags("vg_two/new-vda"), model.TagThin))
			assert.Equal(t, tt.encrypted, bytes.Contains([]byte(r.FileOnA("etc/libvirt/qemu/new.xml")), []byte(rig.DiskSecret)))
			notRestored(r)
		})
	}
}

func TestBackupRestoreOfAGuestFromAnotherHost(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	s, args := r.BackupSeries()
	ids := s.Add(t, 2)
	require.NoError(t, os.Remove(r.A.Dir+"/etc/libvirt/qemu/vm1.xml"))
	r.AddVolume("vg_two", "moved", rig.Size)
	cluster.Define(t, r.B, "vm1", 1, cluster.Disk{Path: "/dev/vg_two/moved"})
	r.Rejects(api.KindBackupRestore, args, "--host kvm-b")
	cluster.Define(t, r.B, "vm1", 1, cluster.Disk{Path: "vm1"})
	previous := "vg_san/vm1"
	for _, args.Backup = range ids {
		assert.NotContains(t, r.Completes(api.KindBackupRestore, args), "warning")
		assert.Equal(t, r.Declared(r.A), r.Declared(r.B))
		assert.Contains(t, r.Tags(previous), model.TagSuperseded)
		previous = r.RestoredVolume("vm1")
		s.Matches(t, args.Backup, "driver=raw,file.filename="+r.Data(previous))
	}
	cluster.Define(t, r.B, "vm1", 1, cluster.Disk{Path: "vm1"})
	assert.Contains(t, string(r.MustAsk(r.B, api.KindBackupRestore, args).Command.Plan), previous, "despite the outdated definition")
}

func TestBackupRestoreRefusals(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	s, args := r.BackupSeries()
	r.Rejects(api.KindBackupRestore, args, "contains no backup of guest vm1")
	ids := s.Add(t, 2)
	for message, a := range map[string]api.BackupRestoreArgs{
		`invalid time "../x"`: {Backup: "../x"}, "no backup ../Z-x": {Backup: "../Z-x"},
		"already exists on kvm-a": {Name: "vm1"}, "invalid guest name": {Name: "a/b"},
		"either --thin": {Thin: true, Thick: true}, "--to-vg": {ToVG: "vg_absent"},
	} {
		a.Guest, a.Dir = args.Guest, args.Dir
		r.Rejects(api.KindBackupRestore, a, message)
	}
	encoded, err := json.Marshal(args)
	require.NoError(t, err)
	_, err = r.Kind(r.A, api.KindBackupRestore).Plan(ctx, encoded)
	require.ErrorContains(t, err, "only root")
	r.Rejects(api.KindBackupList, api.BackupListArgs{Dir: "/backups"}, "only root")
	base := s.Image(ids[0], "vda").Path
	backupfixture.Flip(t, base)
	for _, kind := range []string{api.KindBackupRestore, api.KindBackupVerify} {
		assert.Contains(t, r.MustAsk(r.A, kind, args).End().Reason, base+" is damaged")
	}
	notRestored(r)
	backupfixture.Flip(t, base)
	assert.Equal(t, command.Done, r.MustAsk(r.A, api.KindBackupVerify, args).End().Outcome)
	r.StartVM1()
	r.Rejects(api.KindBackupRestore, args, "is running on kvm-a")
	_, err = r.Ask(r.B, api.KindBackupRestore, args)
	require.ErrorContains(t, err, "is running on kvm-a")
	require.NoError(t, os.Remove(base))
	list := r.MustAsk(r.A, api.KindBackupList, args)
	list.End()
	assert.Contains(t, string(list.Result), base+" is missing")
}

func TestBackupRestoreIsAllOrNothing(t *testing.T) {
	suite.Sweep(t)
	s, args := rig.New(t).BackupSeries()
	id := s.Add(t, 1)[0]
	rig.EachCrash(t, func(r *rig.Rig) { r.BackupSeries() }, func(t *testing.T, r *rig.Rig) {
		if v := r.MustAsk(r.A, api.KindBackupRestore, args).End(); v.Outcome == command.Done || r.Kill.Hit == "" {
			assert.True(t, bytes.HasPrefix(r.Content(r.RestoredVolume("vm1")), s.Content[id]), v.Reason)
			assert.Contains(t, r.Tags("vg_san/vm1"), model.TagSuperseded)
		} else {
			notRestored(r)
		}
		assert.True(t, bytes.Equal(rig.Pattern(), r.Content("vg_san/vm1")))
		assert.Empty(t, r.A.Engine().Holding())
	})
}
