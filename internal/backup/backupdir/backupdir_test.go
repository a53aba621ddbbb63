package backupdir_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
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
	"virtlvm/internal/disk/hostfile"
	"virtlvm/test/backupfixture"
	"virtlvm/test/fastluks"
)

func TestMain(m *testing.M) { os.Exit(fastluks.Run(m)) }

func newSeries(t *testing.T) *backupfixture.Series {
	return &backupfixture.Series{
		Repo: backupdir.Repo{FS: &hostfile.FS{}, Path: t.TempDir() + "/a 'guest': $x"}, Name: "vm1", UUID: "1", XML: []byte("<domain/>"),
		Disk: backupdir.Disk{Target: "vda", Format: "qcow2", VirtualSize: 1 << 20}, Key: "secret", Content: map[string][]byte{},
	}
}

func prune(ctx context.Context, s *backupfixture.Series, keep int) (api.BackupPruneResult, error) {
	return pruneBy(ctx, s, api.Retention{Last: keep})
}

func pruneBy(ctx context.Context, s *backupfixture.Series, keep api.Retention) (api.BackupPruneResult, error) {
	return s.Prune(ctx, backupdir.Retention{Retention: keep}, backupdir.Reader{FS: s.FS, Secrets: s, Progress: io.Discard}, time.Now())
}

// intact checks all backups and returns their IDs.
func intact(t *testing.T, s *backupfixture.Series) []string {
	t.Helper()
	ids, err := s.IDs(t.Context())
	require.NoError(t, err)
	require.NoError(t, s.Checker(backupdir.Contents).Verify(t.Context(), ids))
	lost, err := s.Vanished(t.Context())
	require.NoError(t, err)
	require.Empty(t, lost)
	for _, id := range ids {
		s.Matches(t, id, "driver=qcow2,file.filename="+s.Image(id, "vda").Path)
	}
	return ids
}

func TestDamageIsNamedAndSurvivesPrune(t *testing.T) {
	remove := func(t *testing.T, path string) { require.NoError(t, os.Remove(path)) }
	edit := func(from, to string) func(*testing.T, string) {
		return func(t *testing.T, path string) {
			data, _ := os.ReadFile(path)
			require.NoError(t, os.WriteFile(path, bytes.Replace(data, []byte(from), []byte(to), 1), 0o600))
		}
	}
	for _, tt := range []struct {
		suffix, message string
		damage          func(*testing.T, string)
	}{
		{".vda.qcow2", " is damaged: its checksum", backupfixture.Flip},
		{".vda.qcow2", " is missing", remove},
		{".vda.qcow2", " is damaged: it has 9 bytes", func(t *testing.T, path string) { require.NoError(t, os.Truncate(path, 9)) }},
		{".vda.qcow2", ": it is not a regular file", func(t *testing.T, path string) {
			require.NoError(t, os.Rename(path, path+".moved"))
			require.NoError(t, os.Symlink(path+".moved", path))
		}},
		{".manifest.json", " is missing", remove},
		{".manifest.json", ": it is damaged", edit("vm1", "vm2")},
		{".manifest.json", ": it has version 4", edit(`"version": 2`, `"version": 4`)},
	} {
		t.Run(tt.suffix+tt.message, func(t *testing.T) {
			s := newSeries(t)
			ids := s.Add(t, 3)
			tt.damage(t, s.Path+"/"+ids[1]+tt.suffix)
			err := s.Checker(backupdir.Contents).Verify(t.Context(), ids)
			require.ErrorContains(t, err, ids[1]+tt.suffix+tt.message)
			require.ErrorContains(t, err, "(affects "+strings.Join(ids[1:], ", ")+")")
			result, err := prune(t.Context(), s, 1)
			require.ErrorContains(t, err, "the latest backup is unusable")
			assert.Zero(t, result.Freed)
		})
	}
}

func TestCommitRefusesReferencesOutsideTheChain(t *testing.T) {
	s := newSeries(t)
	other := t.TempDir() + "/other"
	for option, message := range map[string]string{"backing_fmt=raw,backing_file=": "its backing file", "data_file=": "refers to the data file"} {
		m := s.Begin(t, true)
		require.NoError(t, exec.Command("qemu-img", "create", "-u", "-f", "qcow2", "-o", option+other, s.Image(m.ID, "vda").Path, "1M").Run())
		require.NoError(t, os.Truncate(s.Image(m.ID, "vda").Path, m.Disks[0].Size))
		require.ErrorContains(t, s.Commit(t.Context(), m), message)
		m.Disks[0].Parent = m.ID
		require.ErrorContains(t, s.Commit(t.Context(), m), "not an earlier backup")
		m.Disks[0].Target = "vda/../../other"
		require.ErrorContains(t, s.Commit(t.Context(), m), "invalid or repeated disk")
	}
	assert.Empty(t, intact(t, s))
	for _, name := range []string{"", "..", "a/b", "a\nb", strings.Repeat("x", 256)} {
		assert.Regexp(t, `^guest-\w{32}$`, backupdir.GuestDir(name))
	}
}

func TestNextStartsANewChain(t *testing.T) {
	s := newSeries(t)
	why := func(uuid string) string {
		_, why, err := s.Parent(t.Context(), uuid)
		require.NoError(t, err)
		return why
	}
	assert.Contains(t, why("1"), "no earlier backup")
	m, err := s.Load(t.Context(), s.Add(t, 2)[1])
	require.NoError(t, err)
	content := s.Content[m.ID]
	for i := range 70 {
		m, err = s.Repeat(t.Context(), m, fmt.Sprintf("30000101T000000Z-%06x", i), s.XML)
		require.NoError(t, err)
	}
	s.Content[m.ID] = content
	last := s.Add(t, 1)
	s.Matches(t, last[0], "driver=qcow2,file.filename="+s.Image(last[0], "vda").Path)
	assert.Empty(t, why("1"))
	assert.Contains(t, why("2"), "different guest")
	require.NoError(t, os.Remove(s.Image(last[0], "vda").Path))
	assert.Contains(t, why("1"), "is missing")
}

// observer is called before each file operation, when hostfile derives its deadline.
type observer struct {
	context.Context
	observe func()
}

func (o observer) Deadline() (time.Time, bool) { o.observe(); return o.Context.Deadline() }

func TestPruneCanStopAtAnyStep(t *testing.T) {
	const filesOfABackup = 4 // a manifest, a definition, an image and its sums
	t.Run("plain", func(t *testing.T) { stopPruneAtEachStep(t, [4]bool{}, 2*filesOfABackup) })
	t.Run("mixed", func(t *testing.T) { stopPruneAtEachStep(t, [4]bool{1: true}, 2*filesOfABackup) })
	t.Run("compressed", func(t *testing.T) { stopPruneAtEachStep(t, [4]bool{true, true, true, true}, 3*filesOfABackup) })
}

// stopPruneAtEachStep gives a compressed base so much data that it is only retired.
func stopPruneAtEachStep(t *testing.T, compressed [4]bool, filesLeft int) {
	s := newSeries(t)
	var ids []string
	add := func() {
		s.Compress = compressed[len(ids)]
		ids = append(ids, s.Add(t, 1)...)
	}
	if compressed[0] {
		ids = []string{addLargeBase(t, s)}
	} else {
		add()
		require.NoError(t, s.Downgrade(t.Context(), ids[0]))
	}
	s.Disk.VirtualSize += 1 << 20
	add()
	s.Later = 48 * time.Hour
	add()
	add()
	keep, kept := api.Retention{Daily: 2}, []string{ids[1], ids[3]} // at the base and in mid-chain
	var states []string
	var last string
	result, err := pruneBy(observer{t.Context(), func() {
		if now := fmt.Sprint(os.ReadDir(s.Path)); now != last {
			last, states = now, append(states, t.TempDir())
			require.NoError(t, os.CopyFS(states[len(states)-1], os.DirFS(s.Path)))
		}
	}}, s, keep)
	require.NoError(t, err)
	assert.Equal(t, 2, result.Removed)
	assert.Positive(t, result.Freed)
	require.Greater(t, len(states), 12)
	for _, s.Path = range states {
		assert.Subset(t, intact(t, s), kept)
		_, err := pruneBy(t.Context(), s, keep)
		require.NoError(t, err)
		assert.Equal(t, kept, intact(t, s))
		files, _ := filepath.Glob(s.Path + "/2*")
		assert.Len(t, files, filesLeft)
	}
}

func TestPruneSparesForeignFilesAndABackupInProgress(t *testing.T) {
	s := newSeries(t)
	first := s.Add(t, 1)[0]
	abandoned := s.Begin(t, false)
	s.Add(t, 2)
	running := s.Begin(t, false)
	foreign := filepath.Join(s.Path, first+".copy.qcow2")
	require.NoError(t, os.WriteFile(foreign, nil, 0o600))

	release, unlocked := s.Share(t.Context())
	require.NoError(t, unlocked)
	brief, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	_, err := prune(brief, s, 1)
	require.Error(t, err)
	assert.Len(t, intact(t, s), 3)
	release()

	_, err = prune(t.Context(), s, 1)
	require.NoError(t, err)
	require.NoError(t, s.Commit(t.Context(), running))
	assert.Len(t, intact(t, s), 2)
	assert.FileExists(t, foreign)
	assert.NoFileExists(t, s.Image(abandoned.ID, "vda").Path)
}

func TestPruneRemovesOnlyWhatItsPlanHasListed(t *testing.T) {
	s := newSeries(t)
	s.Add(t, 3)
	planned, err := s.IDs(t.Context())
	require.NoError(t, err)
	s.Add(t, 1)

	reader := backupdir.Reader{FS: s.FS, Secrets: s, Progress: io.Discard}
	result, err := s.Prune(t.Context(), backupdir.Retention{Keep: 2, Latest: planned[2]}, reader, time.Now())
	require.NoError(t, err)
	assert.Equal(t, 1, result.Removed)
	assert.Len(t, intact(t, s), 3)
}

func TestPruneWithoutMergingRemovesWholeChains(t *testing.T) {
	s := newSeries(t)
	s.Add(t, 2)
	require.NoError(t, s.Commit(t.Context(), s.Begin(t, true)))
	s.Add(t, 1)
	abandoned := s.Begin(t, false)
	result, err := s.Prune(t.Context(), backupdir.Retention{Keep: 1, NoMerge: true}, backupdir.Reader{}, time.Now().Add(25*time.Hour))
	require.NoError(t, err)
	assert.Len(t, intact(t, s), 2)
	assert.Len(t, result.Notes, 1)
	assert.NoFileExists(t, s.Image(abandoned.ID, "vda").Path)
}

func TestPruneKeepsEncryption(t *testing.T) {
	s := newSeries(t)
	s.Disk.Encryption = api.Encryption{Format: "luks", UUID: "1"}
	id := s.Add(t, 2)[1]
	s.Key = "wrong"
	result, err := prune(t.Context(), s, 1)
	require.ErrorContains(t, err, "Invalid password")
	assert.Zero(t, result.Removed)
	s.Key = "secret"
	_, err = prune(t.Context(), s, 1)
	require.NoError(t, err)
	s.Matches(t, id, "driver=qcow2,encrypt.key-secret=key,file.filename="+s.Image(id, "vda").Path)
}

func TestShareContinuesOnlyWhereNoLockCanExist(t *testing.T) {
	r := backupdir.Repo{FS: &hostfile.FS{Timeout: time.Hour}, Path: t.TempDir() + "/absent"}
	release, err := r.Share(t.Context())
	require.NoError(t, err)
	release()

	require.NoError(t, os.MkdirAll(r.Path+"/.lock", 0o700))
	_, err = r.Share(t.Context())
	require.ErrorContains(t, err, ".lock")
}
