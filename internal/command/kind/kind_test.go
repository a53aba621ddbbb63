package kind

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

type guest struct{ Name string }

type step = func(context.Context, *Run[guest]) error

type fakeHolds struct {
	releases int
	err      error
}

func (h *fakeHolds) ReleaseHolds(context.Context, string) error {
	h.releases++
	return h.err
}

var planned = command.Command{Key: "a-1", Executor: "a", Args: []byte(`{"Name":"asked"}`), Plan: []byte(`{"Name":"web"}`)}

func returns(err error) step { return func(context.Context, *Run[guest]) error { return err } }

func declare(work func(guest) Work[guest], judge step) Type[guest, guest] {
	return Type[guest, guest]{
		Action: func(g guest) string { return "pause guest " + g.Name },
		Work:   work,
		Judge:  judge,
		Result: func(_ context.Context, r *Run[guest]) any { return r.Plan.Name },
	}
}

func TestRetryRule(t *testing.T) {
	for name, c := range map[string]struct {
		cause                                           api.Kind
		isCancelled, isCommitted, isStopping, isRetried bool
	}{
		"refusal":                    {cause: api.KindInUse},
		"open outcome":               {cause: api.KindUnknown, isRetried: true},
		"hanging program":            {cause: api.KindStuck, isRetried: true},
		"unreachable daemon":         {cause: api.KindUnreachable, isRetried: true},
		"cancelled":                  {cause: api.KindUnknown, isCancelled: true},
		"cancelled after the commit": {cause: api.KindUnknown, isCancelled: true, isCommitted: true, isRetried: true},
		"refusal after the commit":   {cause: api.KindInUse, isCommitted: true},
		"cancelled while stopping":   {cause: api.KindInUse, isCancelled: true, isStopping: true, isRetried: true},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			cmd := planned
			if c.isCancelled {
				cmd.Cancelled = "by root"
			}
			holds := &fakeHolds{}
			failure := api.Errorf(c.cause, "no")
			work := Stepwise(func(ctx context.Context, r *Run[guest]) error {
				if c.isCommitted {
					r.Committed()
				}
				if c.isStopping {
					stop()
				}
				return r.Fail(ctx, failure)
			})

			verdict, err := New(holds, declare(work, nil)).Finish(ctx, cmd, command.Status{})
			if c.isRetried {
				require.ErrorIs(t, err, failure)
				assert.Zero(t, holds.releases)
				return
			}
			require.NoError(t, err)
			assert.Equal(t, command.Verdict{Outcome: command.NotDone, Reason: "cannot pause guest web: no"}, verdict)
			assert.Equal(t, 1, holds.releases)
		})
	}
}

func TestResultJoinsTheNotesAndNamesOpenVolumes(t *testing.T) {
	holds := &fakeHolds{err: api.Errorf(api.KindInUse, "vg/a is open")}
	work := Stepwise(func(ctx context.Context, r *Run[guest]) error {
		r.Note("it had %d disks", 2)
		r.Note("")
		require.NoError(t, r.Release(ctx))
		return Done("paused %s", r.Plan.Name)
	})

	verdict, err := New(holds, declare(work, nil)).Finish(t.Context(), planned, command.Status{})
	require.NoError(t, err)
	assert.Equal(t, "paused web; it had 2 disks; vg/a is open", verdict.Reason)
	assert.JSONEq(t, `"web"`, string(verdict.Answer))
	assert.Equal(t, 1, holds.releases)
}

func TestResultHasItsLinesAndRemedies(t *testing.T) {
	start := api.Advise("virtlvm guest start %s", "web")
	remove := api.Advise("virtlvm volume delete %s", "vg/old")
	work := Stepwise(func(ctx context.Context, r *Run[guest]) error {
		r.Note("vg/old remains; run %s", remove)
		return r.Fail(ctx, api.Errorf(api.KindInUse, "first run %s", start))
	})

	verdict, err := New(&fakeHolds{}, declare(work, nil)).Finish(t.Context(), planned, command.Status{})
	require.NoError(t, err)
	assert.Equal(t, []string{
		"cannot pause guest web: first run 'virtlvm guest start web'", "vg/old remains; run 'virtlvm volume delete vg/old'",
	}, verdict.Lines)
	assert.Equal(t, []api.Remedy{start, remove}, verdict.Remedies)
}

func TestHoldsRemainUntilTheOutcomeIsKnown(t *testing.T) {
	for _, returned := range []error{Waiting("a step runs"), Undecided("libvirt restarts"), errors.New("cannot observe")} {
		holds := &fakeHolds{}
		verdict, err := New(holds, declare(Stepwise(returns(returned)), nil)).Finish(t.Context(), planned, command.Status{})
		assert.True(t, err != nil || verdict.Outcome == command.NotYet, returned)
		assert.Zero(t, holds.releases, returned)
	}
}

func TestFailedReleaseRepeatsTheAttempt(t *testing.T) {
	holds := &fakeHolds{err: errors.New("lvchange failed")}
	_, err := New(holds, declare(Stepwise(returns(Done("paused"))), nil)).Finish(t.Context(), planned, command.Status{})
	require.ErrorIs(t, err, holds.err)
}

func TestDirectWorkIsNeverLate(t *testing.T) {
	cancelled := planned
	cancelled.Cancelled = "by root"
	rebooted := planned
	rebooted.Rebooted = true
	for _, c := range []struct {
		cmd    command.Command
		judged error
		want   string
	}{
		{planned, nil, "worked"},
		{rebooted, Done("in effect"), "in effect"},
		{rebooted, Failed("not in effect"), "not in effect"},
		{cancelled, Done("in effect"), "worked"},
		{cancelled, Failed("not in effect"), "it was cancelled: by root; any steps that it had completed remain"},
		{cancelled, errors.New("silent"), "it was cancelled: by root; it may have taken effect before: silent"},
	} {
		declared := declare(Direct(returns(Done("worked"))), returns(c.judged))
		verdict, err := New(&fakeHolds{}, declared).Finish(t.Context(), c.cmd, command.Status{})
		require.NoError(t, err)
		assert.Equal(t, c.want, verdict.Reason)
	}
}

func TestCommandWithoutAPlanIsJudgedByItsArguments(t *testing.T) {
	unplanned := planned
	unplanned.Plan = nil
	holds := &fakeHolds{}
	declared := declare(nil, func(_ context.Context, r *Run[guest]) error { return Done("found %s", r.Plan.Name) })
	declared.Unplanned = func(args guest) guest { return args }

	verdict, err := New(holds, declared).Investigate(t.Context(), unplanned)
	require.NoError(t, err)
	assert.Equal(t, command.Verdict{Outcome: command.Done, Reason: "found asked"}, verdict)

	declared.Evidence = func(args guest) string { return "guest " + args.Name }
	verdict, err = New(holds, declared).Investigate(t.Context(), unplanned)
	require.NoError(t, err)
	assert.Equal(t, command.NotYet, verdict.Outcome)
	assert.Contains(t, verdict.Reason, "check guest asked")
	assert.Zero(t, holds.releases, "a judgement changes nothing")
}
