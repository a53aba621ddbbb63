package offsite_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/backup/offsite"
)

func TestOnlyTheKnownRemoteIsWritten(t *testing.T) {
	t.Parallel()
	server := newServer(t, true)
	s := newQuickSite(t, server.newRemote(t), 1)
	s.save(true)
	marker := filepath.Join(s.far.dir, offsite.Root, ".identity", s.settings.IDs[0]+".json.bin")
	rot(t, marker, -1)
	s.save(false)
	require.NoError(t, os.Remove(marker))
	s.save(false)
	assert.FileExists(t, marker)

	s.backUp(false)
	refused := func(r offsite.Remote) error {
		s.remote = r
		result, err := s.tryUpload()
		assert.Zero(t, result)
		assert.ErrorContains(t, err, "is not the remote that this cluster has used")
		return r.Check(t.Context(), offsite.Identity{Used: true})
	}
	require.Error(t, refused(server.newRemote(t).open()), "an empty one")
	require.Error(t, offsite.With(t.Context(), cryptRemote(t, s.far.dir, obscured+"AAAA"), refused), "another password")
	other := newQuickSite(t, server.newRemote(t), 1)
	other.save(true)
	require.NoError(t, refused(other.remote), "another of this cluster")
}

func TestNameSelectsAsInADirectory(t *testing.T) {
	t.Parallel()
	far := newServer(t, false).newRemote(t)
	const successor = "00000000-0000-4000-8000-000000000002"
	for uuid, names := range map[string][]string{guestUUID: {"db", "db-old"}, successor: {"db-new", "db"}} {
		s := newQuickSite(t, far, 1)
		s.UUID = uuid
		s.settings.UUID = uuid
		for _, s.Name = range names {
			s.save(false)
		}
	}
	for selection, want := range map[offsite.Selection][]string{
		{Name: "db"}: {guestUUID, successor}, {Name: "db-old"}: {guestUUID}, {Name: "db", UUID: successor}: {successor}, {Name: "web"}: nil,
	} {
		guests, err := far.open().Find(t.Context(), selection, "")
		require.NoError(t, err)
		var got []string
		for _, g := range guests {
			got = append(got, g.UUID)
		}
		assert.ElementsMatch(t, want, got, selection)
	}
}
