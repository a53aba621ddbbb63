package cluster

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
)

// newBackup is a backup.create of vm1.
type newBackup struct{ api.BackupCreateArgs }

func (b *newBackup) stopped(r *rig) { b.Guest, b.Dir = "vm1", r.t.TempDir() }

func (b *newBackup) running(r *rig) {
	b.stopped(r)
	r.startVM1()
}

func (b *newBackup) files(suffix string) []string {
	all, _ := filepath.Glob(b.Dir + "/vm1/[0-9]*" + suffix)
	return all
}

func (b *newBackup) complete(r *rig) { assert.Len(r.t, b.files(".manifest.json"), 1) }

// backupSeries prepares backups of vm1 whose disk and UEFI variables differ from the current ones.
func (r *rig) backupSeries() (*backupfixture.Series, api.BackupRestoreArgs) {
	r.images = &realImages{r: r}
	r.cloneSource()
	variables, err := gueststate.Capture(r.a.dir + "/vm1_VARS.fd")
	require.NoError(r.t, err)
	require.NoError(r.t, os.WriteFile(r.a.dir+"/vm1_VARS.fd", []byte("later"), 0o600))
	dir := r.t.TempDir()
	return &backupfixture.Series{
		Repo: backupdir.Repo{FS: &hostfile.FS{}, Path: dir + "/vm1"}, Name: "vm1", UUID: UUID(1), Key: diskPassphrase,
		XML: []byte(r.fileOnA("etc/libvirt/qemu/vm1.xml")), State: gueststate.Bundle{gueststate.NVRAM: variables}, Content: map[string][]byte{},
		Disk: backupdir.Disk{Target: "vda", Source: "vg_san/vm1", Format: "raw", VirtualSize: 1 << 20},
	}, api.BackupRestoreArgs{Guest: "vm1", Dir: dir}
}

// backupCommands are the arguments of the commands that use existing backups.
type backupCommands struct {
	read    api.BackupListArgs
	prune   api.BackupPruneArgs
	restore api.BackupRestoreArgs
	test    api.BackupTestArgs
	remove  api.BackupDeleteArgs
	upload  api.BackupCopyArgs
	site    api.ClusterRestoreArgs
}

// prepare stores two backups of vm1.
func (b *backupCommands) prepare(r *rig) {
	s, args := r.backupSeries()
	ids := s.Add(r.t, 2)
	args.Name = "restored"
	*b = backupCommands{
		read: api.BackupListArgs{Dir: args.Dir}, prune: api.BackupPruneArgs{Guest: "vm1", Dir: args.Dir, Keep: 1}, restore: args,
		test: api.BackupTestArgs{Guest: "vm1", Dir: args.Dir}, remove: api.BackupDeleteArgs{Guest: "vm1", Dir: args.Dir, Backup: ids[0]},
		upload: api.BackupCopyArgs{Guest: "vm1", Dir: args.Dir, Remote: r.t.TempDir()}, site: api.ClusterRestoreArgs{From: args.Dir},
	}
	r.setMemory(r.a, 1024)
}

func (b *backupCommands) count(want int) func(*rig) {
	return func(r *rig) {
		manifests, _ := filepath.Glob(b.read.Dir + "/vm1/*.json")
		assert.Len(r.t, manifests, want)
	}
}

func (r *rig) fileOnA(path string) string {
	data, _ := os.ReadFile(filepath.Join(r.a.dir, path))
	return string(data)
}

// restoredVolume checks that a guest is ready to start, and returns the volume of its disk.
func (r *rig) restoredVolume(guest string) string {
	r.t.Helper()
	name := regexp.MustCompile(`vg_\w+/[\w-]+`).FindString(r.fileOnA("etc/libvirt/qemu/" + guest + ".xml"))
	assert.NotContains(r.t, fmt.Sprint(r.tags(name)), model.TagIncomplete)
	assert.Equal(r.t, "variables", r.fileOnA(guest+"_VARS.fd"))
	return name
}
