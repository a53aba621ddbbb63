package offsite_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/diskbackup"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/test/backupfixture"
)

const (
	guestUUID    = "00000000-0000-4000-8000-000000000001"
	ours, theirs = "000000000000000a", "000000000000000b"
)

// site is the backups of one guest, and a remote on rclone's local backend.
type site struct {
	*backupfixture.Series
	t        *testing.T
	settings offsite.Settings
	far      *farSide
	remote   offsite.Remote
}

// secrets is the part of libvirt that an upload uses.
type secrets struct {
	diskbackup.Libvirt
	key string
}

func (s secrets) Passphrase(context.Context, api.Encryption) ([]byte, error) {
	return []byte(s.key), nil
}

func newSite(t *testing.T) *site {
	t.Parallel()
	return siteOn(t, newServer(t, false).newRemote(t))
}

func siteOn(t *testing.T, far *farSide) *site {
	return &site{
		t: t, far: far, remote: far.open(),
		settings: offsite.Settings{Remote: far.address(), UUID: guestUUID, ChainDays: 30, Identity: offsite.Identity{Cluster: ours}},
		Series: &backupfixture.Series{
			Repo: backupdir.Repo{FS: &hostfile.FS{Timeout: time.Hour}, Path: t.TempDir() + "/vm 1"}, Name: "vm 1", UUID: guestUUID,
			XML: []byte("<domain/>"), Content: map[string][]byte{}, Disk: backupdir.Disk{Target: "vda", Format: "raw", VirtualSize: 4 << 20},
		},
	}
}

// addLarge adds a backup whose image has three parts.
func (s *site) addLarge() string {
	s.Writes = []backupfixture.Write{{Block: 3, Blocks: 40, Pattern: byte(len(s.Content) + 100)}}
	defer func() { s.Writes = nil }()
	return s.Add(s.t, 1)[0]
}

func (s *site) tryUpload() (api.BackupCopyResult, error) {
	job := diskbackup.Job{Files: s.FS, Libvirt: secrets{key: s.Key}, Progress: io.Discard}
	u := offsite.Upload{Settings: s.settings, Repo: s.Repo, To: s.remote, Flatten: job.Flatten, Progress: io.Discard}
	return u.Run(s.t.Context())
}

// upload also checks that no remote file is written twice.
func (s *site) upload() api.BackupCopyResult {
	s.t.Helper()
	before := s.files()
	result, err := s.tryUpload()
	require.NoError(s.t, err)
	for path, now := range s.files() {
		if old, existed := before[path]; existed && old.Size() == now.Size() {
			assert.Equal(s.t, old.ModTime(), now.ModTime(), path)
		}
	}
	return result
}

func (s *site) files() map[string]fs.FileInfo {
	all := map[string]fs.FileInfo{}
	for _, path := range s.glob("*") {
		all[path], _ = os.Stat(path)
	}
	return all
}

func (s *site) glob(name string) []string {
	paths, _ := filepath.Glob(filepath.Join(s.far.dir, offsite.Root, "*", "*", name+s.far.suffix))
	return paths
}

// prune keeps one backup, and returns all that remain.
func (s *site) prune() []string {
	s.t.Helper()
	rules := backupdir.Retention{Keep: 1, Copies: []backupdir.Copy{{Remote: s.settings.Remote.Path}}}
	_, err := s.Prune(s.t.Context(), rules, backupdir.Reader{FS: s.FS, Secrets: s, Progress: io.Discard}, time.Now())
	require.NoError(s.t, err)
	ids, _ := s.IDs(s.t.Context())
	return ids
}

// forgetUploads leaves the directory as if no upload had ended.
func (s *site) forgetUploads() {
	paths, err := filepath.Glob(s.Path + "/*.copied")
	require.NoError(s.t, err)
	for _, path := range paths {
		require.NoError(s.t, os.Remove(path))
	}
}

func (s *site) guest() offsite.Guest {
	s.t.Helper()
	guests, err := s.remote.Find(s.t.Context(), offsite.Selection{UUID: s.UUID}, "")
	require.NoError(s.t, err)
	require.Len(s.t, guests, 1)
	return guests[0]
}

func (s *site) verify() offsite.Findings {
	s.t.Helper()
	found, err := s.remote.Verify(s.t.Context(), s.guest(), "", io.Discard)
	require.NoError(s.t, err)
	return found
}

// restores checks that the remote's latest backup is the given one, and has its content.
func (s *site) restores(id string) {
	s.t.Helper()
	g := s.guest()
	e := s.remote.Backup(s.t.Context(), g, "")
	require.Equal(s.t, id, e.ID)
	require.NoError(s.t, e.Problem)
	s.compare(g, e, false)
}

// compare reads a backup as a restore does.
func (s *site) compare(g offsite.Guest, e backupdir.Entry, unverified bool) {
	s.t.Helper()
	r := s.remote.Reader(g.Chain(e))
	outline := backupdir.Repo{FS: s.FS, Path: s.t.TempDir()}
	require.NoError(s.t, r.Outline(s.t.Context(), outline.Path, e.ID, ""))
	b, err := outline.Checker(backupdir.Headers).Open(s.t.Context(), e.ID)
	require.NoError(s.t, err)
	outline.Salvage = unverified
	from := backupdir.Source{Repo: outline, Chain: b.Chains[0], Lost: func(text string) { s.t.Log(text) }}
	require.NoError(s.t, r.Complete(s.t.Context(), &from))
	require.NoError(s.t, from.Serve(s.t.Context(), func(_ context.Context, socket string) error {
		var options []string
		for i := range from.Chain.Images {
			at := strings.Repeat("backing.", i)
			options = append(options, at+"driver=qcow2", at+"file.driver=nbd", fmt.Sprint(at, "file.export=", i), at+"file.path="+socket)
			if s.Key != "" {
				options = append(options, at+"encrypt.key-secret=key")
			}
		}
		s.Matches(s.t, e.ID, strings.Join(options, ","))
		return nil
	}))
}

func TestEachBackupIsUploadedOnceAndUnmerged(t *testing.T) {
	s := newSite(t)
	first := s.addLarge()
	assert.Equal(t, []string{first}, s.upload().Copied)
	ids := s.Add(t, 3)
	assert.Len(t, s.prune(), 4, "all wait for their upload")
	var local int64
	for _, id := range ids {
		info, _ := os.Stat(s.Image(id, "vda").Path)
		local += info.Size()
	}
	result := s.upload()
	assert.Equal(t, ids, result.Copied)
	assert.Less(t, result.Bytes, local*11/10)
	assert.Equal(t, ids[2:], s.prune())
	last := s.Add(t, 1)
	assert.Equal(t, last, s.upload().Copied)
	assert.Zero(t, s.upload().Bytes)
	s.restores(last[0])

	// The manual's procedure without virtlvm.
	out, err := exec.Command("sh", "-c", `cd "$1"/*/*/* && for p in *.part000000; do cat "${p%000000}"* >"${p%.part000000}"; done &&
		qemu-img convert "$2.vda.qcow2" disk && cat disk`, "", s.settings.Remote.Path, last[0]).Output()
	require.NoError(t, err)
	assert.True(t, bytes.Equal(s.Content[last[0]], out))
}

func TestAbsentRemoteCannotFillTheDirectory(t *testing.T) {
	s := newSite(t)
	s.Add(t, 1)
	s.upload()
	s.Add(t, 10)
	assert.Len(t, s.prune(), 11)
	last := s.Add(t, 1)
	assert.Equal(t, last, s.prune())
	assert.Contains(t, s.upload().Notes[0], "begins a chain")
	s.restores(last[0])
}

func TestNewChainIsFullAndOldOnesExpireWhole(t *testing.T) {
	s := newSite(t)
	s.Key, s.Disk.Encryption = "passphrase", api.Encryption{Format: "luks", UUID: guestUUID}
	s.settings.Keep = []backupdir.Rules{{Retention: api.Retention{Last: 2}, TimeZone: "UTC"}}
	old := s.Add(t, 2)
	s.upload()
	s.Later = 31 * 24 * time.Hour
	begins := s.Add(t, 1)[0]
	assert.Contains(t, s.upload().Notes[0], "30 days old")
	assert.NotEmpty(t, s.glob(old[0]+"*"), "a rule keeps a later backup of its chain")
	last := s.Add(t, 1)[0]
	assert.Equal(t, 1, s.upload().Expired)
	assert.Len(t, s.glob(begins+"*"), len(s.glob("*"))-len(s.glob(last+"*")))
	s.restores(last)
}

func TestInterruptedUploadResumes(t *testing.T) {
	s := newSite(t)
	s.addLarge()
	id := s.Add(t, 1)[0]
	s.settings.Since = time.Now().Add(time.Hour) // only the latest, which is flattened
	whole := s.upload().Bytes
	require.NoError(t, os.Truncate(s.glob("*.part000001")[0], 100))
	require.NoError(t, os.Truncate(s.glob("*.json")[0], 100))
	s.prune() // the image is now another file with the same content
	s.settings.Since = time.Time{}
	assert.Equal(t, []string{id}, s.upload().Copied)
	s.restores(id)

	require.NoError(t, os.RemoveAll(s.settings.Remote.Path+"/"+offsite.Root))
	id = s.Add(t, 1)[0]
	s.settings.Since = time.Now().Add(time.Hour)
	s.upload()
	require.NoError(t, os.Truncate(s.glob("*.part000001")[0], 100))
	require.NoError(t, os.Remove(s.glob("*.json")[0]))
	s.forgetUploads()
	assert.Less(t, s.upload().Bytes, whole/2)
	s.restores(id)
}

func TestDamageIsNeitherUploadedNorBuiltUpon(t *testing.T) {
	s := newSite(t)
	ids := s.Add(t, 2)
	s.upload()
	require.Empty(t, s.verify().Damage)
	backupfixture.Flip(t, s.glob(ids[0] + "*.qcow2")[0])
	require.Contains(t, s.verify().Urgent, "is damaged")
	assert.Contains(t, s.upload().Notes[0], "damaged")
	require.Empty(t, s.verify().Urgent)

	bad := s.Add(t, 1)[0]
	backupfixture.Flip(t, s.Image(bad, "vda").Path)
	_, err := s.tryUpload()
	require.ErrorContains(t, err, "is damaged")
	assert.Empty(t, s.glob(bad+".manifest.json"))
	good := s.Add(t, 1)[0]
	s.upload()
	s.restores(good)
}

// The local backend shows a name with rclone's suffix for an older version as a versioned bucket would.
func TestOldestVersionIsRestored(t *testing.T) {
	s := newSite(t)
	ids := s.Add(t, 2)
	s.upload()
	for i, path := range s.glob("*") {
		genuine, _ := os.ReadFile(path)
		version := func(year int) string {
			return fmt.Sprintf("%s-v%d-01-02-030405-000%s", strings.TrimSuffix(path, filepath.Ext(path)), year, filepath.Ext(path))
		}
		require.NoError(t, os.Rename(path, version(2027)))
		require.NoError(t, os.WriteFile(version(2028), make([]byte, len(genuine)), 0o600))
		if i%2 == 0 { // the others have a delete marker
			require.NoError(t, os.WriteFile(path, make([]byte, len(genuine)), 0o600))
		}
	}
	s.restores(ids[1])
}

func TestUnflushedBackupIsNotCopied(t *testing.T) {
	s := newSite(t)
	s.Add(t, 1)
	s.far.refuses = func(verb, _ string) bool { return verb == "flush" }

	_, err := s.tryUpload()
	require.ErrorContains(t, err, "the flush has failed")
	copied, err := s.Copied(t.Context(), backupdir.Copy{Remote: s.settings.Remote.Path})
	require.NoError(t, err)
	assert.Empty(t, copied, "a prune could merge a backup that a crash removes from the remote")
}
