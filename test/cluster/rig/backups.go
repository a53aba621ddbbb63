package rig

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/test/backupfixture"
	"virtlvm/test/cluster"
)

// Backup is a backup.create of vm1.
type Backup struct{ api.BackupCreateArgs }

// Stopped prepares a backup of the stopped guest.
func (b *Backup) Stopped(r *Rig) { b.Guest, b.Dir = "vm1", r.T.TempDir() }

// Running prepares a backup of the running guest.
func (b *Backup) Running(r *Rig) {
	b.Stopped(r)
	r.StartVM1()
}

// Files lists the files of the backups of vm1 that have a suffix.
func (b *Backup) Files(suffix string) []string {
	all, _ := filepath.Glob(b.Dir + "/vm1/[0-9]*" + suffix)
	return all
}

// Complete asserts that vm1 has exactly one complete backup.
func (b *Backup) Complete(r *Rig) { assert.Len(r.T, b.Files(".manifest.json"), 1) }

// BackupSeries prepares backups of vm1 whose disk and UEFI variables differ from the current ones.
func (r *Rig) BackupSeries() (*backupfixture.Series, api.BackupRestoreArgs) {
	r.Images = &RealImages{Rig: r}
	r.CloneSource()
	variables, err := gueststate.Capture(r.A.Dir + "/vm1_VARS.fd")
	require.NoError(r.T, err)
	require.NoError(r.T, os.WriteFile(r.A.Dir+"/vm1_VARS.fd", []byte("later"), 0o600))
	dir := r.T.TempDir()
	return &backupfixture.Series{
		Repo: backupdir.Repo{FS: &hostfile.FS{}, Path: dir + "/vm1"}, Name: "vm1", UUID: cluster.UUID(1), Key: DiskPassphrase,
		XML: []byte(r.FileOnA("etc/libvirt/qemu/vm1.xml")), State: gueststate.Bundle{gueststate.NVRAM: variables}, Content: map[string][]byte{},
		Disk: backupdir.Disk{Target: "vda", Source: "vg_san/vm1", Format: "raw", VirtualSize: 1 << 20},
	}, api.BackupRestoreArgs{Guest: "vm1", Dir: dir}
}

// BackupCommands are the arguments of the commands that use existing backups.
type BackupCommands struct {
	Read    api.BackupListArgs
	Prune   api.BackupPruneArgs
	Restore api.BackupRestoreArgs
	test    api.BackupTestArgs
	remove  api.BackupDeleteArgs
	upload  api.BackupCopyArgs
	site    api.ClusterRestoreArgs
}

// Prepare stores two backups of vm1.
func (b *BackupCommands) Prepare(r *Rig) {
	s, args := r.BackupSeries()
	ids := s.Add(r.T, 2)
	args.Name = "restored"
	*b = BackupCommands{
		Read: api.BackupListArgs{Dir: args.Dir}, Prune: api.BackupPruneArgs{Guest: "vm1", Dir: args.Dir, Keep: 1}, Restore: args,
		test: api.BackupTestArgs{Guest: "vm1", Dir: args.Dir}, remove: api.BackupDeleteArgs{Guest: "vm1", Dir: args.Dir, Backup: ids[0]},
		upload: api.BackupCopyArgs{Guest: "vm1", Dir: args.Dir, Remote: r.T.TempDir()}, site: api.ClusterRestoreArgs{From: args.Dir},
	}
	r.SetMemory(r.A, 1024)
}

func (b *BackupCommands) count(want int) func(*Rig) {
	return func(r *Rig) {
		manifests, _ := filepath.Glob(b.Read.Dir + "/vm1/*.json")
		assert.Len(r.T, manifests, want)
	}
}

// FileOnA returns the content of a file on kvm-a, or "" if it is missing.
func (r *Rig) FileOnA(path string) string {
	data, _ := os.ReadFile(filepath.Join(r.A.Dir, path))
	return string(data)
}

// RestoredVolume checks that a guest is ready to start, and returns the volume of its disk.
func (r *Rig) RestoredVolume(guest string) string {
	r.T.Helper()
	name := regexp.MustCompile(`vg_\w+/[\w-]+`).FindString(r.FileOnA("etc/libvirt/qemu/" + guest + ".xml"))
	assert.NotContains(r.T, fmt.Sprint(r.Tags(name)), model.TagIncomplete)
	assert.Equal(r.T, "variables", r.FileOnA(guest+"_VARS.fd"))
	return name
}
