package backupdir_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/test/backupfixture"
)

func whyFull(t *testing.T, s *backupfixture.Series) string {
	_, why, err := s.Parent(t.Context(), s.UUID)
	require.NoError(t, err)
	return why
}

// restoreRaw returns the disk of a backup, and all that was reported.
func restoreRaw(t *testing.T, repo backupdir.Repo, id string) (disk []byte, reported string, _ error) {
	report := func(text string) { reported += text + "\n" }
	ctx := api.WithWarnings(t.Context(), func(w api.Warning) { report(w.Message) })
	b, err := repo.Checker(backupdir.Structure).Open(ctx, id)
	if err != nil {
		return nil, reported, err
	}
	if _, _, err := repo.Guest(ctx, b.Manifest); err != nil {
		return nil, reported, err
	}

	raw := t.TempDir() + "/raw"
	require.NoError(t, os.WriteFile(raw, make([]byte, b.Disks[0].VirtualSize), 0o600))
	source := backupdir.Source{Repo: repo, Chain: b.Chains[0], Lost: report}
	if err := (backupdir.Reader{FS: unconfined(), Progress: io.Discard}).CopyToDevice(ctx, source, raw, "raw"); err != nil {
		return nil, reported, err
	}
	disk, err = os.ReadFile(raw)
	return disk, reported, err
}

func TestUnreadableBlockBeginsANewChain(t *testing.T) {
	for name, meet := range map[string]func(*backupfixture.Series, []string) error{
		"verify": func(s *backupfixture.Series, ids []string) error {
			return s.Checker(backupdir.Contents).Verify(t.Context(), ids)
		},
		"restore": func(s *backupfixture.Series, ids []string) error {
			_, _, err := restoreRaw(t, s.Repo, ids[1])
			return err
		},
		"prune": func(s *backupfixture.Series, _ []string) error { _, err := prune(t.Context(), s, 1); return err },
	} {
		s := newSeries(t)
		base := addLargeBase(t, s)
		ids := s.Add(t, 2)

		s.FS.Fault = backupfixture.BadSector(s.Image(base, "vda").Path, 1<<20)
		require.ErrorContains(t, meet(s, ids), "is damaged: it cannot be read (input/output error)", name)
		assert.Contains(t, whyFull(t, s), "unreadable", name)

		s.FS.Fault = nil
		intact(t, s)
		assert.Empty(t, whyFull(t, s), "a verification has passed since")
	}
}

func TestOutageIsNoDamage(t *testing.T) {
	s := newSeries(t)
	ids := []string{addLargeBase(t, s)}
	for _, failedReads := range []int{1, 2, math.MaxInt} {
		var failed int
		var mu sync.Mutex // an image is verified with several reads at once
		s.FS.Fault = func(_ string, _, length int64) error {
			mu.Lock()
			defer mu.Unlock()
			if (length > backupdir.MaxManifest || failed > 0) && failed < failedReads {
				failed++
				return syscall.EIO
			}
			return nil
		}
		err := s.Checker(backupdir.Contents).Verify(t.Context(), ids)
		assert.Positive(t, failed)
		assert.Equal(t, failedReads == math.MaxInt, err != nil, err)
		assert.True(t, err == nil || api.KindOf(err) == api.KindUnknown, err)
		s.FS.Fault = nil
		assert.Empty(t, whyFull(t, s))
	}
}

func TestSalvageRestoresWhatIsReadableAndListsTheRest(t *testing.T) {
	const block = 64 << 10
	remove := func(t *testing.T, _ *backupfixture.Series, path string) { require.NoError(t, os.Remove(path)) }
	flip := func(t *testing.T, _ *backupfixture.Series, path string) { backupfixture.Flip(t, path) }
	truncate := func(t *testing.T, _ *backupfixture.Series, path string) { require.NoError(t, os.Truncate(path, block)) }
	badSector := func(at int64) func(*testing.T, *backupfixture.Series, string) {
		return func(_ *testing.T, s *backupfixture.Series, path string) {
			s.FS.Fault = backupfixture.BadSector(path, at)
		}
	}
	garbageInTable := func(level int, pattern byte) func(*testing.T, *backupfixture.Series, string) {
		return func(t *testing.T, _ *backupfixture.Series, path string) {
			image, err := os.ReadFile(path)
			require.NoError(t, err)
			offset := uint32(40) // of the header's pointer to the L1 table
			for range level {
				offset = binary.BigEndian.Uint32(image[offset+4:])
			}
			copy(image[offset:], bytes.Repeat([]byte{pattern}, 512))
			require.NoError(t, os.WriteFile(path, image, 0o600))
		}
	}
	for _, tt := range []struct {
		backup int
		suffix string
		damage func(*testing.T, *backupfixture.Series, string)
		report string
		atMost int // wrong blocks
	}{
		{0, ".vda.qcow2", badSector(1 << 20), "may be wrong in", 2},
		{1, ".vda.qcow2", badSector(0), "lacks the data that backup", 1},
		{1, ".vda.qcow2", remove, "lacks the data that backup", 1},
		{2, ".vda.qcow2", remove, "lacks the data that backup", 1},
		{1, ".vda.qcow2", truncate, "(bytes 0-", 1},
		{1, ".vda.qcow2", garbageInTable(1, 0x55), "(bytes 0-", 1},
		{1, ".vda.qcow2", garbageInTable(2, 0x55), "(bytes 0-", 1},
		{1, ".vda.qcow2", garbageInTable(2, 0x81), "(bytes 0-", 1},
		{1, ".vda.*.sums", remove, "is not verified", 0},
		{1, ".manifest.json", flip, "is not verified", 0},
		{1, ".manifest.json", remove, "is not verified", 0},
		{2, ".manifest.json", badSector(0), "the settings are those of backup", 0},
		{2, ".xml", flip, "takes its place", 0},
	} {
		t.Run(fmt.Sprint(tt.backup, tt.suffix), func(t *testing.T) {
			s := newSeries(t)
			ids := append([]string{addLargeBase(t, s)}, s.Add(t, 2)...)
			paths, err := filepath.Glob(s.Path + "/" + ids[tt.backup] + tt.suffix)
			require.NoError(t, err)
			tt.damage(t, s, paths[0])
			_, _, err = restoreRaw(t, s.Repo, ids[2])
			require.Error(t, err)

			s.Salvage = true
			disk, reported, err := restoreRaw(t, s.Repo, ids[2])
			require.NoError(t, err)
			assert.Contains(t, reported, tt.report)
			first, last := 0, len(disk)
			if _, ranges, found := strings.Cut(reported, "(bytes "); found {
				_, err := fmt.Sscanf(ranges, "%d-%d", &first, &last)
				require.NoError(t, err)
			}
			wrong := 0
			for at := 0; at < len(disk); at += block {
				if !bytes.Equal(disk[at:][:block], s.Content[ids[2]][at:][:block]) {
					wrong++
					assert.True(t, first <= at && at < last, "%d is not in %s", at, reported)
				}
			}
			assert.LessOrEqual(t, wrong, tt.atMost)
		})
	}
}
