package backupdir_test

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/disk/hostfile"
)

const day = 24 * time.Hour

// shareList begins a backup of a large cluster. It returns the manifest, and the path of its list, which gets the time of the backup.
func shareList(t *testing.T, r backupdir.Repo, at time.Time) (backupdir.Manifest, string) {
	m := backupdir.Manifest{ID: at.UTC().Format("20060102T150405Z") + "-000000", Created: at}
	m.Cluster.Names = map[string]string{}
	for i := range backupdir.MaxInlineGuests + 1 {
		m.Cluster.Guests = append(m.Cluster.Guests, fmt.Sprint(i))
		m.Cluster.Names[fmt.Sprint(i)] = fmt.Sprint("vm", i)
	}
	require.NoError(t, r.ShareCensus(t.Context(), &m))
	path := filepath.Join(filepath.Dir(r.Path), fmt.Sprintf(".guests-%.32s.json", m.Cluster.Census.SHA256))
	require.NoError(t, os.Chtimes(path, at, at))
	return m, path
}

func TestPruneRemovesUnusedListsOfGuests(t *testing.T) {
	var foreignReads atomic.Int64
	files := &hostfile.FS{Fault: func(path string, _, _ int64) error {
		if strings.Contains(path, "/other/") {
			foreignReads.Add(1)
		}
		return nil
	}}
	dir := t.TempDir()
	own := backupdir.Repo{FS: files, Path: filepath.Join(dir, "own")}
	other := backupdir.Repo{FS: files, Path: filepath.Join(dir, "other")}
	require.NoError(t, os.Mkdir(own.Path, 0o700))
	require.NoError(t, os.Mkdir(other.Path, 0o700))
	now := time.Now()
	pruneAfter := func(delay time.Duration) (notes []string) {
		keep := backupdir.Retention{Retention: api.Retention{Last: 1}}
		result, err := own.Prune(t.Context(), keep, backupdir.Reader{FS: files, Progress: io.Discard}, now.Add(delay))
		require.NoError(t, err)
		return result.Notes
	}

	_, inProgress := shareList(t, other, now.Add(-day))
	assert.Empty(t, pruneAfter(0))
	assert.NoFileExists(t, filepath.Join(dir, ".guests.swept"), "no list is old")

	_, unused := shareList(t, other, now.Add(-60*day))
	m, used := shareList(t, other, now.Add(-50*day))
	require.NotEqual(t, unused, used, "a backup never refers to an old list")
	manifest := filepath.Join(other.Path, backupdir.ManifestName(m.ID))
	require.NoError(t, os.WriteFile(manifest, []byte("damaged"), 0o600))
	assert.Contains(t, fmt.Sprint(pruneAfter(0)), "old lists of guests were kept: cannot use "+manifest)
	assert.FileExists(t, unused)

	encoded, err := m.Encode()
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(manifest, encoded, 0o600))
	foreignReads.Store(0)
	assert.Empty(t, pruneAfter(day))
	assert.Zero(t, foreignReads.Load(), "only one prune in a week reads the manifests of others")

	assert.Empty(t, pruneAfter(8*day))
	assert.Positive(t, foreignReads.Load())
	assert.NoFileExists(t, unused)
	assert.FileExists(t, used)
	assert.FileExists(t, inProgress)
}
