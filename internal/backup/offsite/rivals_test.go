package offsite_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestRivalsEndWithAnUploadAfterTheTakeOver(t *testing.T) {
	s := newQuickSite(t, newServer(t, false).newRemote(t), 9)
	rivals := func() string {
		guest := s.guest()
		latest, _ := guest.Listed().Find("")
		return guest.Rivals(latest, guest.Listed())
	}
	s.save(true)
	assert.Empty(t, rivals())

	drill := newQuickSite(t, s.far, 9)
	drill.settings.Cluster = theirs
	drill.now = s.now.Add(time.Minute)
	drill.save(true)
	assert.Contains(t, rivals(), theirs)

	_, err := s.remote.TakeOver(t.Context(), ours, []string{s.UUID})
	require.NoError(t, err)
	assert.Contains(t, rivals(), theirs, "the drill's backup is still the last")

	s.now = drill.now
	s.save(false)
	assert.Empty(t, rivals())
}
