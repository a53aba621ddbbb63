package offsite_test

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/backup/rclone"
	"virtlvm/test/backupfixture"
)

func TestLostFileBeginsAChainAndExpiresNothing(t *testing.T) {
	withAndWithoutCrypt(t, func(t *testing.T, server *server) {
		for _, file := range []string{".vda.qcow2", ".vda.*.sums", ".xml", ".manifest.json", "*"} {
			s := newQuickSite(t, server.newRemote(t), 3)
			first := s.save(true).Latest
			for _, name := range s.glob(s.save(true).Latest + file) {
				require.NoError(t, os.Remove(name))
			}
			result := s.save(false)
			assert.NotEmpty(t, result.Damage, file)
			assert.Contains(t, s.intact(), first, file)
			s.restores(result.Latest)
			assert.Empty(t, s.save(false).Damage, "it is reported once")
		}
	})
}

func TestLossInAnEarlierChainIsReported(t *testing.T) {
	withAndWithoutCrypt(t, func(t *testing.T, server *server) {
		for _, file := range []string{".manifest.json", "*"} {
			s := newQuickSite(t, server.newRemote(t), 9)
			first := s.save(true).Latest
			s.save(true)
			for _, name := range s.glob(first + file) {
				require.NoError(t, os.Remove(name))
			}
			assert.Contains(t, s.save(false).Damage, "no longer has backup "+first, file)
			assert.Empty(t, s.save(false).Damage, "it is reported once")
		}
	})
}

func TestRotAffectsOnlyTheBackupsThatNeedTheFile(t *testing.T) {
	withAndWithoutCrypt(t, func(t *testing.T, server *server) {
		for file, offsets := range map[string][]int{".vda.qcow2": {0, 30_000, -1}, ".vda.*.sums": {-1}, ".manifest.json": {15, 200}} {
			for _, offset := range offsets {
				s := newQuickSite(t, server.newRemote(t), 9)
				first, second := s.save(true).Latest, s.save(false).Latest
				third := s.save(false).Latest
				rot(t, s.glob(second + file)[0], offset)
				require.Contains(t, s.verify().Urgent, second, "%s at %d", file, offset)
				assert.Equal(t, []string{first}, s.intact())
				result := s.upload()
				assert.Equal(t, []string{third}, result.Copied)
				assert.NotEmpty(t, result.Damage, "whoever has marked it")
				assert.Empty(t, s.verify().Urgent)
			}
		}
	})
}

func TestSuccessorIsReadBackBeforeAnExpiry(t *testing.T) {
	withAndWithoutCrypt(t, func(t *testing.T, server *server) {
		s := newQuickSite(t, server.newRemote(t), 2)
		first := s.save(true).Latest
		rot(t, s.glob(s.save(true).Latest + "*.qcow2")[0], 100_000)
		result := s.save(false)
		assert.NotEmpty(t, result.Damage)
		assert.Equal(t, []string{first, result.Latest}, s.intact())
		s.restores(result.Latest)
	})
}

func TestUnverifiedRestoreSkipsWhatCannotBeDecrypted(t *testing.T) {
	t.Parallel()
	s := newQuickSite(t, newServer(t, true).newRemote(t), 1)
	s.block = rclone.CryptBlock
	first := s.save(true).Latest
	id := s.save(false).Latest
	rot(t, s.glob(first + "*.qcow2")[0], 100_000)
	clear(s.Content[id][:s.block])
	g := s.guest()
	s.compare(g, s.remote.Backup(t.Context(), g, id), true)
}

func TestUnreadableFileIsNoDamage(t *testing.T) {
	withAndWithoutCrypt(t, func(t *testing.T, server *server) {
		s := newQuickSite(t, server.newRemote(t), 1)
		s.save(true)
		s.far.refuses = func(verb, name string) bool { return verb == "read" && strings.HasSuffix(name, ".qcow2") }
		result := s.save(true)
		assert.Zero(t, result.Expired)
		assert.Empty(t, result.Damage)

		// rclone lists this file, and then cannot open it.
		s.far.refuses = func(string, string) bool { return false }
		g := s.guest()
		s.remote.Catalog(t.Context(), g)
		image := s.glob(result.Latest + "*.qcow2")[0]
		require.NoError(t, os.Rename(image, image+".away"))
		found, err := s.remote.Verify(t.Context(), g, "", io.Discard)
		require.Error(t, err)
		assert.Equal(t, offsite.Findings{Verified: 1}, found)
		require.NoError(t, os.Rename(image+".away", image))
		assert.Equal(t, api.BackupCopyResult{Latest: result.Latest, Expired: 1}, s.upload())
	})
}

func TestRepairedFileLosesItsMark(t *testing.T) {
	t.Parallel()
	s := newQuickSite(t, newServer(t, false).newRemote(t), 1)
	id := s.save(true).Latest
	for _, want := range [][]string{nil, {id}} {
		backupfixture.Flip(t, s.glob("*.qcow2")[0])
		s.verify()
		assert.Equal(t, want, s.intact())
	}
}
