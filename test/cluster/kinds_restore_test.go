package cluster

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
	"virtlvm/test/cluster/suite"
)

func (r *rig) notRestored() {
	r.t.Helper()
	assert.Regexp(r.t, `/dev/vg_san/vm1[^-]`, r.fileOnA("etc/libvirt/qemu/vm1.xml"))
	assert.Empty(r.t, r.tags("vg_san/vm1"))
	assert.Equal(r.t, "later", r.fileOnA("vm1_VARS.fd"))
	all, err := r.a.Engine().ManagedVolumes(ctx)
	require.NoError(r.t, err)
	assert.NotContains(r.t, fmt.Sprint(all), model.TagIncomplete)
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
			r := newRig(t)
			s, args := r.backupSeries()
			if s.Disk.Format = tt.format; tt.encrypted {
				s.Disk.Encryption = api.Encryption{Format: "luks", UUID: diskSecret}
			}
			args.Backup, args.Name, args.ToVG, args.Thin = s.Add(t, 3)[1], "new", "vg_two", tt.thin
			r.completes(api.KindBackupRestore, args)
			s.Matches(t, args.Backup, tt.options+",file.filename="+r.data(r.restoredVolume("new")))
			assert.Equal(t, tt.thin, slices.Contains(r.tags("vg_two/new-vda"), model.TagThin))
			assert.Equal(t, tt.encrypted, bytes.Contains([]byte(r.fileOnA("etc/libvirt/qemu/new.xml")), []byte(diskSecret)))
			r.notRestored()
		})
	}
}

func TestBackupRestoreOfAGuestFromAnotherHost(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	s, args := r.backupSeries()
	ids := s.Add(t, 2)
	require.NoError(t, os.Remove(r.a.dir+"/etc/libvirt/qemu/vm1.xml"))
	r.volume("vg_two", "moved", rigSize)
	define(t, r.b, "vm1", 1, Disk{Path: "/dev/vg_two/moved"})
	r.rejects(api.KindBackupRestore, args, "--host kvm-b")
	define(t, r.b, "vm1", 1, Disk{Path: "vm1"})
	previous := "vg_san/vm1"
	for _, args.Backup = range ids {
		assert.NotContains(t, r.completes(api.KindBackupRestore, args), "warning")
		assert.Equal(t, r.declared(r.a), r.declared(r.b))
		assert.Contains(t, r.tags(previous), model.TagSuperseded)
		previous = r.restoredVolume("vm1")
		s.Matches(t, args.Backup, "driver=raw,file.filename="+r.data(previous))
	}
	define(t, r.b, "vm1", 1, Disk{Path: "vm1"})
	assert.Contains(t, string(r.mustAsk(r.b, api.KindBackupRestore, args).c.Plan), previous, "despite the outdated definition")
}

func TestBackupRestoreRefusals(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	s, args := r.backupSeries()
	r.rejects(api.KindBackupRestore, args, "contains no backup of guest vm1")
	ids := s.Add(t, 2)
	for message, a := range map[string]api.BackupRestoreArgs{
		"no backup ../x": {Backup: "../x"}, "already exists on kvm-a": {Name: "vm1"}, "invalid guest name": {Name: "a/b"},
		"either --thin": {Thin: true, Thick: true}, "--to-vg": {ToVG: "vg_absent"},
	} {
		a.Guest, a.Dir = args.Guest, args.Dir
		r.rejects(api.KindBackupRestore, a, message)
	}
	encoded, err := json.Marshal(args)
	require.NoError(t, err)
	_, err = r.kind(r.a, api.KindBackupRestore).Plan(ctx, encoded)
	require.ErrorContains(t, err, "only root")
	r.rejects(api.KindBackupList, api.BackupListArgs{Dir: "/backups"}, "only root")
	base := s.Image(ids[0], "vda").Path
	backupfixture.Flip(t, base)
	for _, kind := range []string{api.KindBackupRestore, api.KindBackupVerify} {
		assert.Contains(t, r.mustAsk(r.a, kind, args).end().Reason, base+" is damaged")
	}
	r.notRestored()
	backupfixture.Flip(t, base)
	assert.Equal(t, command.Done, r.mustAsk(r.a, api.KindBackupVerify, args).end().Outcome)
	r.startVM1()
	r.rejects(api.KindBackupRestore, args, "is running on kvm-a")
	_, err = r.ask(r.b, api.KindBackupRestore, args)
	require.ErrorContains(t, err, "is running on kvm-a")
	require.NoError(t, os.Remove(base))
	list := r.mustAsk(r.a, api.KindBackupList, args)
	list.end()
	assert.Contains(t, string(list.result), base+" is missing")
}

func TestBackupRestoreIsAllOrNothing(t *testing.T) {
	suite.Sweep(t)
	s, args := newRig(t).backupSeries()
	id := s.Add(t, 1)[0]
	eachCrash(t, func(r *rig) { r.backupSeries() }, func(t *testing.T, r *rig) {
		if v := r.mustAsk(r.a, api.KindBackupRestore, args).end(); v.Outcome == command.Done || r.kill.hit == "" {
			assert.True(t, bytes.HasPrefix(r.content(r.restoredVolume("vm1")), s.Content[id]), v.Reason)
			assert.Contains(t, r.tags("vg_san/vm1"), model.TagSuperseded)
		} else {
			r.notRestored()
		}
		assert.True(t, bytes.Equal(pattern(), r.content("vg_san/vm1")))
		assert.Empty(t, r.a.Engine().Holding())
	})
}
