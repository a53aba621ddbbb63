package journal

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// finishedCall journals a hook call with one command, which has two events.
func finishedCall(t *testing.T, s *Store) (hook, command int64) {
	t.Helper()
	hook, err := s.AddHookCall(ctx, api.HookCall{Op: "prepare"})
	require.NoError(t, err)
	command, err = s.Begin(ctx, Intent{Kind: "activate", HookCall: hook}, HoldChange{})
	require.NoError(t, err)
	require.NoError(t, s.Finish(ctx, command, Result{State: model.StateCompleted}, HoldChange{}))
	require.NoError(t, s.FinishHookCall(ctx, hook, HookVerdict{Verdict: VerdictAllowed}, nil, HoldChange{}))
	return hook, command
}

func TestIDsAreNotReused(t *testing.T) {
	for name, lose := range map[string]func(*Store) (*Store, error){
		"corrupt while open": func(s *Store) (*Store, error) {
			s.discard(s.pools, &corruptError{"bad page"})
			return s, os.Remove(s.ids.path)
		},
		"corrupt at start": func(s *Store) (*Store, error) {
			return New(s.opts), errors.Join(s.Close(), os.WriteFile(s.opts.Path, []byte("this is not a database"), 0o600))
		},
		"deleted": func(s *Store) (*Store, error) {
			return New(s.opts), errors.Join(s.Close(), os.Remove(s.opts.Path))
		},
		"pruned": func(s *Store) (*Store, error) {
			_, err := s.Prune(ctx, s.opts.Now().Add(time.Hour))
			return s, err
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := open(t)
			oldHook, oldCommand := finishedCall(t, s)
			seen, err := s.Events(ctx, -1, 1)
			require.NoError(t, err)
			s, err = lose(s)
			require.NoError(t, err)
			defer func() { assert.NoError(t, s.Close()) }()

			entry, _, err := s.AddEntry(ctx, Entry{Side: model.SideLocal, Kind: "copy", State: model.StateStarted, Origin: "a", Sequence: 1})
			require.NoError(t, err)
			assert.Greater(t, entry.ID, oldCommand)
			require.ErrorContains(t, s.Finish(ctx, oldCommand, Result{State: model.StateFailed}, HoldChange{}), "not in the journal")
			_, err = s.Begin(ctx, Intent{Kind: "activate", HookCall: oldHook}, HoldChange{})
			require.NoError(t, err, "a hook call in progress continues")

			hook, _ := finishedCall(t, s)
			assert.Greater(t, hook, oldHook)
			events, err := s.Events(ctx, seen[0].ID, 10)
			require.NoError(t, err)
			assert.Len(t, events, 2, "an old cursor misses no event")
		})
	}
}

func TestIDsAreConsecutiveAcrossRestarts(t *testing.T) {
	s, _ := open(t)
	for i := int64(1); i <= 3; i++ {
		hook, command := finishedCall(t, s)
		assert.Equal(t, []int64{i, i}, []int64{hook, command})
		require.NoError(t, s.Close())
		if i == 2 {
			require.NoError(t, os.WriteFile(s.ids.path, []byte("damaged"), 0o600))
		}
		s = New(s.opts)
	}
}
