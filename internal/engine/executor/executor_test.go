package executor

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/engine/enginetest"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/journal"
	"virtlvm/internal/san/lvm"
)

type runnerFunc func() error

func (f runnerFunc) Run(context.Context, run.Cmd) (run.Result, error) { return run.Result{}, f() }

func testExecutor(t *testing.T) *Executor {
	h, signals := enginetest.NewHost(), env.NewSignals()
	return NewExecutor(Deps{
		Env: h.Env, Signals: signals, Holds: h.Holds(), Health: health.NewBoard(h.Env), Activity: NewActivity(),
		Queues: NewQueues(QueuesDeps{Env: h.Env, Signals: signals}), Journal: h.Journal(t),
	})
}

func TestIntentPrecedesEffect(t *testing.T) {
	ex := testExecutor(t)
	var open []journal.OpenCommand
	ex.Runner = runnerFunc(func() (err error) {
		open, err = ex.Journal.OpenCommands(t.Context())
		return err
	})
	e, err := ex.Begin(t.Context(), "deactivate", lvm.DeactivateCmd("vg/a"), nil, journal.HoldChange{}, Journalled)
	require.NoError(t, err)
	require.Len(t, open, 1)
	orphans, err := ex.Orphans(t.Context())
	require.NoError(t, err)
	assert.Empty(t, orphans)
	ex.Finish(t.Context(), e, false, "still active")
	row, err := ex.Journal.Command(t.Context(), e.ID)
	require.NoError(t, err)
	assert.Equal(t, string(model.StateFailed), row.State, "verification overrides exit code 0")
	assert.Empty(t, ex.own)
}

type fullJournal struct{ env.Journal }

func (fullJournal) Begin(context.Context, journal.Intent, journal.HoldChange) (int64, error) {
	return 0, errors.New("disk full")
}

func TestOnlyBestEffortRunsWithoutJournal(t *testing.T) {
	for mode, want := range map[Journalling]bool{Journalled: false, BestEffort: true} {
		ex, ran := testExecutor(t), false
		ex.Journal, ex.Runner = fullJournal{}, runnerFunc(func() error { ran = true; return nil })
		_, err := ex.Begin(t.Context(), "deactivate", lvm.DeactivateCmd("vg/a"), nil, journal.HoldChange{}, mode)
		assert.Equal(t, want, ran)
		assert.Equal(t, want, err == nil)
	}
}

func TestStuckVGRecovers(t *testing.T) {
	qs, exited := testExecutor(t).Queues, make(chan struct{})
	qs.MarkStuck("vg", &run.TimeoutError{Done: exited}, qs.Now())
	_, err := qs.Lock(t.Context(), "vg")
	assert.Equal(t, api.KindStuck, api.KindOf(err))
	require.NoError(t, qs.Check("other"))
	close(exited)
	<-qs.Signals.Kicked
	require.NoError(t, qs.Check("vg"))
}

func TestOnlyUnknownOutcomeIsRetried(t *testing.T) {
	for kind, want := range map[api.Kind]int{api.KindUnknown: 2, api.KindUnreachable: 1, api.KindHeld: 1} {
		h, calls := enginetest.NewHost(), 0
		h.Answer = func(string, any) error { calls++; return api.NewError(kind, "failed") }
		require.Error(t, (&Remote{Env: h.Env, Peers: h}).Idempotent().Call(t.Context(), "kvm-b", "", nil, nil))
		assert.Equal(t, want, calls, kind)
	}
}
