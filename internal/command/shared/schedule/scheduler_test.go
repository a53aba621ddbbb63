package schedule

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
)

// The sub-commands of these tests have ended ten seconds before the time of the scheduler.
var (
	ended = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

	running     = api.Command{State: string(model.StateBackend)}
	done        = api.Command{State: string(model.StateCompleted), Finished: ended}
	failed      = api.Command{State: string(model.StateCompleted), Finished: ended, Error: "it broke"}
	interrupted = api.Command{State: string(model.StateCompleted), Finished: ended, Error: "it was stopped", Cancelled: "by hand"}
	unknown     = api.Command{State: string(model.StateReconcileSkip), Finished: ended, ID: 7}

	parent          = command.Command{Key: "kvm-a-1"}
	cancelledParent = command.Command{Key: "kvm-a-1", Cancelled: "by hand"}

	errUnreadable = errors.New("the journal cannot be read")
)

// rows are sub-commands by their idempotency keys.
type rows map[string]api.Command

// manager is a command manager that runs nothing.
type manager struct {
	command.Submitter
	mu         sync.Mutex
	rows       rows
	unreadable string // a key
	refusal    error
	requests   []api.CommandRequest
	cancelled  []int64
}

func (m *manager) Submitted(_ context.Context, key string) (api.Command, bool, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if key == m.unreadable {
		return api.Command{}, false, errUnreadable
	}
	row, found := m.rows[key]
	return row, found, nil
}

func (m *manager) Request(_ context.Context, request api.CommandRequest, _ string) (api.Command, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.requests = append(m.requests, request)
	if m.refusal != nil {
		return api.Command{}, m.refusal
	}
	m.rows[request.IdempotencyKey] = running
	return running, nil
}

func (m *manager) Cancel(_ context.Context, id int64, _ api.CancelRequest, _ string) (api.Command, error) {
	m.cancelled = append(m.cancelled, id)
	return api.Command{}, nil
}

func newScheduler(existing rows) (*Scheduler, *manager) {
	m := &manager{rows: rows{}}
	maps.Copy(m.rows, existing)
	return &Scheduler{
		children: func(command.Command) command.Children { return command.Children{Commands: m} },
		now:      func() time.Time { return ended.Add(10 * time.Second) },
	}, m
}

// lettered gives tasks the keys a, b and so on, and requests whose kind is the number of the attempt.
func lettered(tasks ...Task) []Task {
	for i := range tasks {
		tasks[i].Key = string(rune('a' + i))
		tasks[i].Request = func(retry int) api.CommandRequest { return api.CommandRequest{Kind: fmt.Sprint("retry ", retry)} }
	}
	return tasks
}

func observe(t *testing.T, s *Scheduler, c command.Command, tasks []Task) Report {
	t.Helper()
	report, err := s.Observe(t.Context(), c, tasks)
	require.NoError(t, err)
	return report
}

func states(report Report) []State {
	var all []State
	for _, attempt := range report {
		all = append(all, attempt.State)
	}
	return all
}

func TestWaiting(t *testing.T) {
	after := Task{After: []int{0}}
	needs := Task{Needs: []int{0}}
	for name, test := range map[string]struct {
		first  Task
		rows   rows
		second Task
		want   []State
	}{
		"independent":           {Task{}, nil, Task{}, []State{Ready, Ready}},
		"after one that is due": {Task{}, nil, after, []State{Ready, Waiting}},
		"after one that runs":   {Task{}, rows{"a": running}, after, []State{Running, Waiting}},
		"after a success":       {Task{}, rows{"a": done}, after, []State{Done, Ready}},
		"after a failure":       {Task{}, rows{"a": failed}, after, []State{Failed, Ready}},
		"after an omitted one":  {Task{Omitted: true}, nil, after, []State{Skipped, Ready}},
		"after a retry":         {Task{Retries: true}, rows{"a": failed}, after, []State{Ready, Waiting}},
		"already submitted":     {Task{}, rows{"b": running}, after, []State{Ready, Running}},

		"needs one that runs":     {Task{}, rows{"a": running}, needs, []State{Running, Waiting}},
		"needs a success":         {Task{}, rows{"a": done}, needs, []State{Done, Ready}},
		"needs a failure":         {Task{}, rows{"a": failed}, needs, []State{Failed, Skipped}},
		"needs an unknown result": {Task{}, rows{"a": unknown}, needs, []State{Unknown, Skipped}},
		"needs a skipped one":     {Task{Omitted: true}, nil, needs, []State{Skipped, Skipped}},

		"during a pause":           {Task{Pause: time.Minute}, rows{"a": done}, after, []State{Done, Waiting}},
		"at the end of a pause":    {Task{Pause: 10 * time.Second}, rows{"a": done}, after, []State{Done, Ready}},
		"no pause after a failure": {Task{Pause: time.Minute}, rows{"a": failed}, after, []State{Failed, Ready}},
		"a pause after a failure":  {Task{Pause: time.Minute, PauseAfterFailure: true}, rows{"a": failed}, after, []State{Failed, Waiting}},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := newScheduler(test.rows)
			assert.Equal(t, test.want, states(observe(t, s, parent, lettered(test.first, test.second))))
		})
	}
}

func TestRetries(t *testing.T) {
	for name, test := range map[string]struct {
		parent command.Command
		rows   rows
		retry  int
		state  State
		reason string
	}{
		"a failure is retried":           {parent, rows{"a": failed}, 1, Ready, ""},
		"the retry succeeds":             {parent, rows{"a": failed, "a again": done}, 1, Done, ""},
		"there is no third attempt":      {parent, rows{"a": failed, "a again": failed}, 1, Failed, "it broke"},
		"a third attempt is observed":    {parent, rows{"a": failed, "a again": failed, "a again 2": running}, 2, Running, ""},
		"a cancelled attempt":            {parent, rows{"a": interrupted}, 0, Failed, "it was stopped"},
		"an unknown result":              {parent, rows{"a": unknown}, 0, Unknown, "the result is unknown; see 'virtlvm command show 7'"},
		"a cancelled command":            {cancelledParent, rows{"a": failed}, 0, Failed, "it broke"},
		"a retry crosses a cancellation": {cancelledParent, rows{"a": failed, "a again": running}, 1, Running, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := newScheduler(test.rows)
			attempt := observe(t, s, test.parent, lettered(Task{Retries: true}))[0]
			assert.Equal(t, test.retry, attempt.Retry)
			assert.Equal(t, test.state, attempt.State)
			assert.Equal(t, test.reason, attempt.Reason.Message)
		})
	}
}

func TestSubmitUsesTheKeyAndRequestOfTheAttempt(t *testing.T) {
	s, m := newScheduler(rows{"b": failed, "c": failed, "c again": failed})
	tasks := lettered(Task{}, Task{Retries: true}, Task{Retries: true})
	report := observe(t, s, parent, tasks)
	due := append(report.In(Ready), report[2].Next())

	s.Submit(t.Context(), parent, due, 1)
	s.Submit(t.Context(), parent, due, 1)

	assert.Equal(t, []api.CommandRequest{
		{Kind: "retry 0", IdempotencyKey: "a"}, {Kind: "retry 1", IdempotencyKey: "b again"}, {Kind: "retry 2", IdempotencyKey: "c again 2"},
	}, m.requests)
	assert.Equal(t, []State{Running, Running, Running}, states(observe(t, s, parent, tasks)))
}

func TestRefusalsAreRemembered(t *testing.T) {
	refusal := errors.New("there is no room")
	for name, test := range map[string]struct {
		check    func(context.Context) error
		refusal  error
		requests int
	}{
		"by the manager": {nil, refusal, 1},
		"by the check":   {func(context.Context) error { return refusal }, nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s, m := newScheduler(nil)
			m.refusal = test.refusal
			tasks := lettered(Task{Retries: true, Check: test.check}, Task{Needs: []int{0}})

			s.Submit(t.Context(), parent, observe(t, s, parent, tasks).In(Ready), 2)
			assert.Len(t, m.requests, test.requests)

			s.Forget(command.Command{Key: "kvm-a-2"})
			report := observe(t, s, parent, tasks)
			assert.Equal(t, []State{Refused, Skipped}, states(report))
			assert.Equal(t, refusal.Error(), report[0].Reason.Message)
			require.ErrorIs(t, report[0].Refusal, refusal)

			s.Forget(parent)
			assert.Equal(t, []State{Ready, Waiting}, states(observe(t, s, parent, tasks)))
		})
	}
}

func TestAStoppingDaemonRefusesNothing(t *testing.T) {
	s, m := newScheduler(nil)
	m.refusal = context.Canceled
	tasks := lettered(Task{})
	stopped, stop := context.WithCancel(t.Context())
	stop()

	s.Submit(stopped, parent, observe(t, s, parent, tasks).In(Ready), 1)

	assert.Equal(t, []State{Ready}, states(observe(t, s, parent, tasks)))
}

func TestCancellationEndsWhatHasNotBegun(t *testing.T) {
	s, _ := newScheduler(rows{"a": running})
	tasks := lettered(Task{}, Task{After: []int{0}}, Task{Needs: []int{1}})
	assert.Equal(t, []State{Running, Cancelled, Skipped}, states(observe(t, s, cancelledParent, tasks)))
}

func TestCancel(t *testing.T) {
	numbered := func(id int64) api.Command { return api.Command{ID: id, State: running.State} }
	for name, test := range map[string]struct {
		unreadable string
		want       []int64
		err        error
	}{
		"all that run":          {"", []int64{1, 3}, nil},
		"those before an error": {"b again", []int64{1}, errUnreadable},
	} {
		t.Run(name, func(t *testing.T) {
			s, m := newScheduler(rows{"a": numbered(1), "b": failed, "b again": numbered(3), "c": done})
			m.unreadable = test.unreadable
			err := s.Cancel(t.Context(), cancelledParent, lettered(Task{}, Task{Retries: true}, Task{}, Task{}))
			require.ErrorIs(t, err, test.err)
			assert.Equal(t, test.want, m.cancelled)
		})
	}
}

func TestWarningsNameTheSubjectOfTheTask(t *testing.T) {
	warned := done
	warned.Kind = api.KindGuestStart
	warned.Warnings = []api.Warning{{Message: "it is slow"}, {Message: "web is large"}}
	s, _ := newScheduler(rows{"a": warned, "b": warned})

	var messages []string
	ctx := api.WithWarnings(t.Context(), func(w api.Warning) { messages = append(messages, w.Message) })
	_, err := s.Observe(ctx, parent, lettered(Task{}, Task{Subject: "web"}))

	require.NoError(t, err)
	assert.Equal(t, []string{"guest.start: it is slow", "guest.start: web is large", "web: it is slow", "web is large"}, messages)
}

func TestFit(t *testing.T) {
	tasks := lettered(Task{Pool: "x"}, Task{Pool: "x"}, Task{Pool: "x"}, Task{Pool: "y"}, Task{}, Task{})
	for name, test := range map[string]struct {
		rows   rows
		places int
		want   []string
	}{
		"each pool has its places":   {nil, 2, []string{"a", "b", "d", "e", "f"}},
		"no limit without a pool":    {rows{"e": running}, 1, []string{"a", "d", "f"}},
		"a running task has a place": {rows{"c": running}, 2, []string{"a", "d", "e", "f"}},
		"an ended task has none":     {rows{"a": done}, 1, []string{"b", "d", "e", "f"}},
		"more run than have a place": {rows{"a": running, "b": running}, 1, []string{"d", "e", "f"}},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := newScheduler(test.rows)
			report := observe(t, s, parent, tasks)
			var keys []string
			for _, attempt := range report.Fit(report.In(Ready), test.places) {
				keys = append(keys, attempt.Task.Key)
			}
			assert.Equal(t, test.want, keys)
		})
	}
}

func TestStatus(t *testing.T) {
	halfway := running
	halfway.Progress = &api.Progress{Done: 1, Total: 2}
	at := func(bytes int64) command.Status {
		return command.Status{State: command.Running, Progress: model.Progress{Phase: "working", Done: bytes, Total: 300}}
	}
	tasks := lettered(Task{Weight: 100}, Task{Weight: 200, After: []int{0}, Pause: time.Hour})
	for name, test := range map[string]struct {
		rows rows
		want command.Status
	}{
		"nothing is submitted":     {nil, at(0)},
		"no sample yet":            {rows{"a": running}, at(0)},
		"samples are weighted":     {rows{"a": done, "b": halfway}, at(200)},
		"a failure counts in full": {rows{"a": failed}, at(100)},
		"the last pause is unused": {rows{"a": failed, "b": done}, command.Status{State: command.Ended}},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := newScheduler(test.rows)
			assert.Equal(t, test.want, observe(t, s, parent, tasks).Status("working"))
		})
	}
}
