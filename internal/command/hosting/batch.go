package hosting

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// batch applies an action to several guests, each with a command of its own, which survives failures as any other. An
// idempotency key ties that command to the batch, so it is submitted only once.
type batch struct {
	cluster
	action
	// prepare, if set, precedes each round of submissions. It must be repeatable.
	prepare func(context.Context, command.Command, batchPlan) error
	// refused maps the keys of commands that were not accepted to the reason. A restarted daemon tries them again.
	refused *sync.Map
}

// action is what a batch does with each guest.
type action struct {
	noun, verb, ongoing, past string
	request                   func(batchPlan, move) api.CommandRequest
	// retries reports whether a failure is followed by a second attempt. Unless together is set, those run one at a time.
	retries  func(batchPlan) bool
	together bool
	// burst, if set, limits the submissions of one round.
	burst int
}

type batchPlan struct {
	Host     string `json:"host"`
	Parallel int    `json:"parallel"`
	api.MigrationOptions
	Moves []move `json:"moves"` // sorted by stage
	// Timeout and Force are those of api.ShutdownArgs.
	Timeout int64    `json:"timeout,omitempty"`
	Force   bool     `json:"force,omitempty"`
	Notes   []string `json:"notes,omitempty"`
	// Boot is the ID of the boot that a drain is ending, within the Deadline.
	Boot     string        `json:"boot,omitempty"`
	Deadline time.Duration `json:"deadline,omitempty"`
}

// move is one guest of a batch. Unless it has a destination or stops, it stays as it is, for the stated reason.
type move struct {
	api.PlannedGuest
	UUID       string `json:"uuid"`
	Memory     int64  `json:"memory,omitempty"` // bytes
	Persistent bool   `json:"persistent,omitempty"`
	// Temporary: a drain creates the definition on the destination, and a restore removes it again.
	Temporary bool `json:"temporary,omitempty"`
	Undefine  bool `json:"undefine,omitempty"`
	Stops     bool `json:"stops,omitempty"`
	// A stage begins when those before it have ended, and the Delay in seconds after each of their guests has passed.
	Stage int   `json:"stage,omitempty"`
	Delay int64 `json:"delay,omitempty"`

	retry  int            // the number of earlier attempts
	result api.MoveResult // of its migration
}

func (m move) planned() bool { return m.To != "" || m.Stops }

// plan has the host as its target, so that its batches exclude each other.
func (p batchPlan) plan() (command.Plan, error) {
	plan := command.Plan{Targets: []command.Target{deps.GuestTarget("host "+p.Host, p.Host)}, Record: p, Backend: true, Once: true, Notes: p.Notes}
	for _, m := range p.Moves {
		plan.Guests = append(plan.Guests, m.PlannedGuest)
	}
	return plan, nil
}

// inParallel calls do with 0 to n-1, a few at a time.
func inParallel(n int, do func(i int)) {
	var all sync.WaitGroup
	places := make(chan struct{}, 8)
	for i := range n {
		places <- struct{}{}
		all.Go(func() {
			defer func() { <-places }()
			do(i)
		})
	}
	all.Wait()
}

func keyOf(c command.Command, m move) string {
	key := "command " + c.Key + " " + m.UUID
	switch m.retry {
	case 0:
		return key
	case 1:
		return key + " again"
	}
	return fmt.Sprint(key, " again ", m.retry)
}

// attempt returns the current attempt at a move, and its command. That is absent if the attempt is due.
func (k batch) attempt(ctx context.Context, c command.Command, p batchPlan, m move) (move, command.Child, error) {
	children := k.Commands().Children(c)
	child, err := children.Find(ctx, keyOf(c, m))
	for err == nil && hasFailed(child) && k.retries(p) {
		next := m
		next.retry++
		var following command.Child
		following, err = children.Find(ctx, keyOf(c, next))
		isDue := next.retry == 1 && c.Cancelled == ""
		if following.Status == command.ChildAbsent && !isDue {
			break
		}
		m = next
		child = following
	}
	return m, child, err
}

func hasFailed(child command.Child) bool {
	return child.Status == command.ChildFailed && child.Cancelled == ""
}

// tally sorts the moves of a batch by their state.
type tally struct {
	waiting  []move // of the current stage
	later    int    // number of those that wait for their stage
	active   []command.Child
	moved    []move
	failed   map[string]string // reasons by guest name
	spare    []move            // further attempts at failed moves, for which the batch does not wait
	progress model.Progress
}

func (k batch) tally(ctx context.Context, c command.Command, p batchPlan) (tally, error) {
	t := tally{failed: map[string]string{}}
	var ongoing, staying []string
	var pause time.Duration
	held := false
	for i, m := range p.Moves {
		held = held || i > 0 && m.Stage != p.Moves[i-1].Stage && (len(t.waiting)+len(t.active) > 0 || pause > 0)
		if !m.planned() {
			t.failed[m.Guest], staying = m.Reason, append(staying, m.Guest)
			continue
		}
		m, child, err := k.attempt(ctx, c, p, m)
		if err != nil {
			return t, err
		}
		t.progress.Total += m.Memory
		done, found := m.Memory, child.Status != command.ChildAbsent
		switch refusal, refused := k.refused.Load(keyOf(c, m)); {
		case !found && refused:
			t.failed[m.Guest] = fmt.Sprint(refusal)
		case !found && c.Cancelled != "":
			t.failed[m.Guest] = "its " + k.noun + " had not started"
		case !found && held:
			t.later, done = t.later+1, 0
		case !found:
			t.waiting, done = append(t.waiting, m), 0
		case child.Status == command.ChildRunning:
			t.active, ongoing, done = append(t.active, child), append(ongoing, m.Guest), 0
			if sample := child.Progress; sample != nil && sample.Total > 0 {
				done = int64(float64(m.Memory) * float64(sample.Done) / float64(sample.Total))
			}
		case child.Status != command.ChildDone:
			t.failed[m.Guest] = child.Result()
			if hasFailed(child) && k.Now().Sub(child.Finished) > sparePause {
				m.retry++
				t.spare = append(t.spare, m)
			}
		default:
			_ = json.Unmarshal(child.Answer, &m.result) //nolint:errcheck // only its times are used
			if t.moved = append(t.moved, m); m.Delay > 0 {
				pause = max(pause, time.Duration(m.Delay)*time.Second-k.Now().Sub(child.Finished))
			}
		}
		t.progress.Done += done
	}
	t.progress.Phase = fmt.Sprintf("%d of %d guests %s%s%s", len(t.moved), len(p.Moves), k.past, list(", "+k.ongoing+" ", ongoing), list(", cannot "+k.verb+" ", staying))
	if pause > 0 && len(t.active) == 0 {
		t.progress.Phase += ", waiting before the next priority"
	}
	return t, nil
}

func list(prefix string, items []string) string {
	if len(items) == 0 {
		return ""
	}
	return prefix + strings.Join(items, ", ")
}

// Start implements deps.Command. Tend submits the commands.
func (k batch) Start(ctx context.Context, c command.Command, p batchPlan) error {
	if k.prepare == nil {
		return nil
	}
	return k.prepare(ctx, c, p)
}

func (k batch) Status(ctx context.Context, c command.Command, p batchPlan) (command.Status, error) {
	t, err := k.tally(ctx, c, p)
	if len(t.waiting)+len(t.active)+t.later == 0 {
		return command.Status{Where: command.Ended}, err
	}
	return command.Status{Where: command.Running, Progress: t.progress}, err
}

// Tend implements command.Tender. It fills the free places, and repeats a cancellation that crossed a submission.
func (k batch) Tend(ctx context.Context, c command.Command, _ command.Status) error {
	var p batchPlan
	if err := deps.DecodePlan(c, &p); err != nil {
		return err
	}
	if c.Cancelled != "" {
		return k.Cancel(ctx, c)
	}
	if p.Boot != "" && (p.Boot != k.BootID || k.Now().Sub(c.Created) > p.Deadline) {
		_, err := k.Commands().Cancel(ctx, c.ID, api.CancelRequest{}, "migration.shutdown_deadline has passed")
		return err
	}
	t, err := k.tally(ctx, c, p)
	next, places := k.due(p, t)
	n := min(len(next), places-len(t.active), cmp.Or(k.burst, places))
	if err != nil || n <= 0 {
		return err
	}
	unprepared := k.Start(ctx, c, p) // the daemon may have been killed before Start
	inParallel(n, func(i int) {
		m, err := next[i], unprepared
		if err == nil {
			err = k.submit(ctx, c, p, m)
		}
		if err != nil && ctx.Err() == nil {
			k.refused.Store(keyOf(c, m), err)
		}
	})
	return nil
}

// sparePause separates the attempts at a move during a shutdown.
const sparePause = 15 * time.Second

// due returns the moves to submit, and how many commands may then run.
func (k batch) due(p batchPlan, t tally) (_ []move, places int) {
	if p.Boot != "" && k.retries(p) && len(t.active) > 0 && len(t.waiting) == 0 {
		// 'host leave' repeats the drain only after its end, which a hung guest can prevent until the deadline.
		return t.spare, p.Parallel
	}
	first := slices.DeleteFunc(slices.Clone(t.waiting), func(m move) bool { return m.retry > 0 })
	switch {
	case k.together:
		return t.waiting, p.Parallel
	case len(first) > 0:
		return first, p.Parallel
	case p.Boot != "":
		return t.waiting, p.Parallel
	}
	return t.waiting, 1
}

func (k batch) submit(ctx context.Context, c command.Command, p batchPlan, m move) error {
	req := k.request(p, m)
	if req.Kind == api.KindGuestMigrate && m.To != k.Host {
		if hello, err := api.CallHello.Do(ctx, k.Peers, m.To, api.None{}); err == nil && hello.Drained {
			return fmt.Errorf("its destination %s has been drained meanwhile", m.To)
		}
	}
	if p.Boot != "" {
		if load, err := callLoad.Do(ctx, k.Peers, m.To, api.None{}); err == nil && load.Drained {
			return fmt.Errorf("its destination %s is shutting down too", m.To)
		}
	}
	_, err := k.Commands().Children(c).Ensure(ctx, keyOf(c, m), req)
	return err
}

func (k batch) Cancel(ctx context.Context, c command.Command) error {
	var p batchPlan
	if err := deps.DecodeKnownPlan(c, &p); err != nil {
		return err
	}
	t, err := k.tally(ctx, c, p)
	return errors.Join(err, k.Commands().Children(c).Cancel(ctx, t.active...))
}

// forget drops the refusals of a batch that has ended.
func (k batch) forget(c command.Command, p batchPlan) {
	for _, m := range p.Moves {
		k.refused.Delete(keyOf(c, m))
		m.retry++
		k.refused.Delete(keyOf(c, m))
	}
}

// whereNow finds the host of each guest of a batch whose executor has failed; it is "" for a guest that runs nowhere.
func (k batch) whereNow(ctx context.Context, c command.Command) (moves []move, hosts []string, err error) {
	var p batchPlan
	if len(c.Plan) == 0 || deps.DecodePlan(c, &p) != nil || len(p.Moves) == 0 {
		return nil, nil, deps.Undetermined("the result can be determined only on %s; check 'virtlvm host list', then run 'virtlvm command resolve'", c.Executor)
	}
	for _, m := range p.Moves {
		w := k.locate(ctx, query(m.Guest, m.UUID))
		switch running := w.running(); {
		case len(running) > 1:
			return nil, nil, deps.Undetermined("guest %s is still migrating", m.Guest)
		case len(running) == 1:
			hosts = append(hosts, running[0])
		case w.unknown != nil:
			return nil, nil, w.unknown
		default:
			hosts = append(hosts, "")
		}
	}
	return p.Moves, hosts, nil
}

// investigate judges a batch whose executor has failed by the host of each guest.
func (k batch) investigate(ctx context.Context, c command.Command, reached func(m move, host string) bool) (command.Verdict, error) {
	moves, hosts, err := k.whereNow(ctx, c)
	var left []string
	for i, m := range moves {
		if !reached(m, hosts[i]) {
			left = append(left, m.Guest)
		}
	}
	if len(left) > 0 {
		return deps.NotDone("%s failed before these guests were %s: %s; repeat the command", c.Executor, k.past, strings.Join(left, ", ")), err
	}
	return deps.Done("all guests were %s before %s failed", k.past, c.Executor), err
}
