package backupdir_test

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/test/backupfixture"
)

// Verification fails if QEMU has written a block that the merge did not expect.
func TestRandomMerges(t *testing.T) {
	s, random := newSeries(t), rand.New(rand.NewPCG(1, 2))
	for i := range 45 {
		s.Compress = i >= 30 && random.IntN(2) == 0
		s.Later += time.Duration(random.IntN(100)) * time.Hour
		s.Disk.VirtualSize += int64(random.IntN(8)/7) << 21
		s.Options, s.Writes = fmt.Sprint(",cluster_size=", 1024<<(2*random.IntN(4))), nil
		for range 1 + random.IntN(6) {
			s.Writes = append(s.Writes, backupfixture.Write{Block: random.IntN(int(s.Disk.VirtualSize>>16) - 2), Blocks: 1 + random.IntN(3), Pattern: byte(random.IntN(4))})
		}
		if s.Add(t, 1); random.IntN(3) == 0 {
			continue
		}
		result, err := pruneBy(t.Context(), s, api.Retention{Last: 1, Weekly: 3})
		require.NoError(t, err)
		require.Empty(t, result.Notes)
		require.LessOrEqual(t, len(intact(t, s)), 3)
	}
}

// transferred counts the bytes that this process and its children have read and written, including cached ones.
func transferred(t *testing.T) int {
	t.Helper()
	text, err := os.ReadFile("/proc/self/io")
	require.NoError(t, err)
	var read, written int
	_, err = fmt.Sscanf(string(text), "rchar: %d\nwchar: %d", &read, &written)
	require.NoError(t, err)
	return read + written
}

func TestMergeDoesNotReadTheBase(t *testing.T) {
	s := newSeries(t)
	s.Disk.VirtualSize, s.Writes = 32<<20, []backupfixture.Write{{Blocks: 512, Pattern: 9}}
	s.Add(t, 1)
	s.Writes = nil
	for range 2 {
		s.Add(t, 1)
		before := transferred(t)
		_, err := prune(t.Context(), s, 1)
		require.NoError(t, err)
		assert.Less(t, transferred(t)-before, 4<<20)
	}
	assert.Len(t, intact(t, s), 1)
}

// rot damages an image without changing its modification time.
func rot(t *testing.T, path string) {
	t.Helper()
	backupfixture.Flip(t, path)
	require.NoError(t, os.Chtimes(path, time.Time{}, time.Unix(1, 0)))
}

func TestMergeHidesNoDamage(t *testing.T) {
	for damaged := range 2 {
		s := newSeries(t)
		ids := s.Add(t, 2)
		rot(t, s.Image(ids[damaged], "vda").Path)
		_, err := prune(t.Context(), s, 1)
		require.ErrorContains(t, err, "checksum")
		left, _ := s.IDs(t.Context())
		assert.Equal(t, ids, left)
	}
}

func TestPruneVerifiesTheChainThatStays(t *testing.T) {
	s := newSeries(t)
	old := s.Add(t, 1)[0]
	full := s.Begin(t, true)
	require.NoError(t, s.Commit(t.Context(), full))
	s.Add(t, 1)
	rot(t, s.Image(full.ID, "vda").Path)
	_, why, err := s.Parent(t.Context(), s.UUID)
	require.NoError(t, err)
	require.Empty(t, why)

	_, err = prune(t.Context(), s, 2)
	require.ErrorContains(t, err, "the latest backup is unusable")
	require.NoError(t, s.Checker(backupdir.Contents).Verify(t.Context(), []string{old}))
	_, why, _ = s.Parent(t.Context(), s.UUID)
	require.Contains(t, why, "checksum", "the next backup must be full")
}

// The limit on the file size kills qemu-img in the middle of its writes, as a full share would.
func TestMergeIsKilled(t *testing.T) {
	s := newSeries(t)
	s.Disk.VirtualSize = 8 << 20
	s.Add(t, 1)
	s.Writes = []backupfixture.Write{{Blocks: 128, Pattern: 7}}
	kept := s.Add(t, 1)
	s.FS.Exec = func(ctx context.Context, argv []string, _, _ io.Writer) int {
		assert.Error(t, exec.CommandContext(ctx, "prlimit", append([]string{"--core=0", "--fsize=3000000"}, argv...)...).Run())
		return 1
	}
	_, err := prune(t.Context(), s, 1)
	require.Error(t, err)
	assert.Equal(t, kept, intact(t, s))

	s.FS.Exec, s.Writes = nil, nil
	kept = s.Add(t, 1)
	_, err = prune(t.Context(), s, 1)
	require.NoError(t, err)
	assert.Equal(t, kept, intact(t, s))
	images, _ := filepath.Glob(s.Path + "/*.qcow2")
	assert.Len(t, images, 1)
}

func TestMergeSparesHardLinkedCopies(t *testing.T) {
	s := newSeries(t)
	ids := s.Add(t, 3)
	require.NoError(t, exec.Command("cp", "-al", s.Path, s.Path+".copy").Run())
	_, err := prune(t.Context(), s, 1)
	require.NoError(t, err)
	assert.Equal(t, ids[2:], intact(t, s))
	s.Path += ".copy"
	assert.Equal(t, ids, intact(t, s))
}

func TestPinnedChainStays(t *testing.T) {
	s := newSeries(t)
	ids := s.Add(t, 4)
	pin := backupdir.Pin{ID: ids[1], Volume: model.VolumeID{VG: "a-b", LV: "c-d"}}
	require.NoError(t, s.Pin(t.Context(), pin))
	plan, err := s.PlanPrune(t.Context(), backupdir.Retention{Keep: 1})
	require.NoError(t, err)
	for i, reason := range []string{"depends on it", "still being restored", "^$", "last 1"} {
		assert.Regexp(t, reason, plan[i].Reason)
	}
	_, err = prune(t.Context(), s, 1)
	require.NoError(t, err)
	assert.Equal(t, []string{ids[0], ids[1], ids[3]}, intact(t, s))

	_, err = s.Prune(t.Context(), backupdir.Retention{Keep: 1, Released: []backupdir.Pin{pin}}, backupdir.Reader{FS: s.FS, Progress: io.Discard}, time.Now())
	require.NoError(t, err)
	assert.Equal(t, ids[3:], intact(t, s))
}
