package journal

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
)

func TestKeyExpiresWithItsCommand(t *testing.T) {
	s := New(Options{Path: filepath.Join(t.TempDir(), "virtlvm.db")})
	defer func() { assert.NoError(t, s.Close()) }()
	survives := func(cutoff time.Duration) bool {
		_, err := s.Prune(ctx, time.Now().Add(cutoff))
		require.NoError(t, err)
		_, found, err := s.EntryByKey(ctx, "key")
		require.NoError(t, err)
		return found
	}
	e, _, err := s.AddEntry(ctx, Entry{Side: model.SideLocal, State: model.StateStarted, Acknowledged: true, IdempotencyKey: "key"})
	require.NoError(t, err)
	assert.True(t, survives(time.Hour), "unfinished")
	_, err = s.Change(ctx, e.ID, func(e *Entry) error { return e.Become(model.StateFailed, "") })
	require.NoError(t, err)
	assert.True(t, survives(-time.Hour))
	assert.False(t, survives(time.Hour))
}
