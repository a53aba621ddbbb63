package backupdir_test

import (
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/disk/qcow2"
	"virtlvm/test/backupfixture"
)

// addLargeBase begins a compressed chain whose first increment is too small for a rewrite.
func addLargeBase(t *testing.T, s *backupfixture.Series) string {
	s.Compress = true
	s.Disk.VirtualSize = 6 << 20
	s.Writes = []backupfixture.Write{{Blocks: 96, Pattern: 9}}
	defer func() { s.Writes = nil }()
	return s.Add(t, 1)[0]
}

func images(t *testing.T, s *backupfixture.Series) []string {
	paths, err := filepath.Glob(s.Path + "/*.qcow2")
	require.NoError(t, err)
	return paths
}

func TestCompressedImagesAreRewrittenOnlyWhenWorthwhile(t *testing.T) {
	s := newSeries(t)
	addLargeBase(t, s)
	for _, want := range []int{2, 1, 2, 1} {
		latest := s.Add(t, 1)
		result, err := prune(t.Context(), s, 1)
		require.NoError(t, err)
		assert.Equal(t, 1, result.Removed)
		assert.Equal(t, latest, intact(t, s))
		assert.Len(t, images(t, s), want)
	}
	m, err := s.Load(t.Context(), intact(t, s)[0])
	require.NoError(t, err)
	assert.EqualValues(t, 6<<20, m.Disks[0].DataSize())
	assert.Less(t, m.Disks[0].Size, int64(3<<20))
}

func TestDeletionForcesTheRewrite(t *testing.T) {
	s := newSeries(t)
	base := addLargeBase(t, s)
	latest := s.Add(t, 1)
	_, err := s.Prune(t.Context(), backupdir.Retention{Delete: []string{base}}, backupdir.Reader{FS: s.FS, Progress: io.Discard}, time.Now())
	require.NoError(t, err)
	assert.Equal(t, latest, intact(t, s))
	assert.Len(t, images(t, s), 1)
}

func TestRetiredBackupKeepsOnlyItsBackingImages(t *testing.T) {
	s := newSeries(t)
	s.Compress = true
	s.Disk.VirtualSize = 6 << 20
	for _, blocks := range []int{96, 1} {
		s.Writes = []backupfixture.Write{{Blocks: blocks, Pattern: 9}}
		m := s.Begin(t, false)
		sums, err := s.WriteImage(t.Context(), m.ID, "vdb", func(out qcow2.Output) error {
			return qcow2.NewWriter(out, qcow2.Spec{Size: 1 << 20}).Close()
		})
		require.NoError(t, err)
		m.Disks = append(m.Disks, backupdir.Disk{Target: "vdb", Format: "raw", VirtualSize: 1 << 20, Checksum: sums})
		require.NoError(t, s.Commit(t.Context(), m))
	}
	for range 2 {
		_, err := prune(t.Context(), s, 1)
		require.NoError(t, err)
		assert.Len(t, intact(t, s), 1)
		assert.Len(t, images(t, s), 3)
	}
}

func TestRetiredBaseOutlivesADamagedManifest(t *testing.T) {
	s := newSeries(t)
	addLargeBase(t, s)
	id := s.Add(t, 1)[0]
	_, err := prune(t.Context(), s, 1)
	require.NoError(t, err)

	backupfixture.Flip(t, s.Path+"/"+backupdir.ManifestName(id))
	_, err = prune(t.Context(), s, 1)
	require.Error(t, err)
	backupfixture.Flip(t, s.Path+"/"+backupdir.ManifestName(id))
	assert.Equal(t, []string{id}, intact(t, s))
}

// An earlier release neither uses nor removes a backup of version 3.
func TestOnlyChainsWithACompressedImageHaveVersion3(t *testing.T) {
	s := newSeries(t)
	s.Add(t, 1)
	require.NoError(t, s.Commit(t.Context(), s.Begin(t, true)))
	for _, s.Compress = range []bool{true, false} {
		s.Add(t, 1)
	}
	require.NoError(t, s.Commit(t.Context(), s.Begin(t, true)))

	var versions []int
	for _, id := range intact(t, s) {
		m, err := s.Load(t.Context(), id)
		require.NoError(t, err)
		versions = append(versions, m.Version)
	}
	assert.Equal(t, []int{2, 3, 3, 3, 2}, versions)
}

// Whichever read of a prune fails, and for whichever reason, no data that a kept backup needs is lost.
func TestPruneSurvivesEachReadError(t *testing.T) {
	s := newSeries(t)
	s.Add(t, 1)
	s.Compress = true
	latest := s.Add(t, 1)[0]
	original := s.Path
	for first, hit := 0, true; hit; first++ {
		for _, errno := range []error{syscall.EIO, syscall.ESTALE} {
			s.Path = t.TempDir()
			require.NoError(t, os.CopyFS(s.Path, os.DirFS(original)))
			var reads int
			var bad string
			var mu sync.Mutex // an image is verified with several reads at once
			s.FS.Fault = func(path string, _, _ int64) error {
				mu.Lock()
				defer mu.Unlock()
				if reads++; reads == first+1 {
					bad = path
				}
				if path == bad {
					return errno
				}
				return nil
			}
			_, _ = prune(t.Context(), s, 1)
			s.FS.Fault = nil
			hit = bad != ""
			require.Contains(t, intact(t, s), latest, "read %d of %s: %v", first, bad, errno)
		}
	}
}
