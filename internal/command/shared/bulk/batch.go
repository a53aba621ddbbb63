// Package bulk applies one action, such as a migration, to several guests.
package bulk

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/parallel"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/locate"
)

// Batch applies an action to several guests, each with a command of its own, which survives failures as any other. An
// idempotency key ties that command to the batch, so it is submitted only once.
type Batch struct {
	locate.Locator
	Action
	// Prepare, if set, precedes each round of submissions. It must be repeatable.
	Prepare func(context.Context, command.Command, Plan) error
	// refused maps the keys of commands that were not accepted to the reason. A restarted daemon tries them again.
	refused *sync.Map
}

// New returns a batch without a preparation.
func New(c locate.Locator, a Action) Batch {
	return Batch{Locator: c, Action: a, refused: &sync.Map{}}
}

// Action is what a batch does with each guest.
type Action struct {
	Noun, Verb, Ongoing, Past string
	Request                   func(Plan, Move) api.CommandRequest
	// Retries reports whether a failure is followed by a second attempt. Unless Together is set, those run one at a time.
	Retries  func(Plan) bool
	Together bool
	// Burst, if set, limits the submissions of one round.
	Burst int
}

// Plan is the stored plan of a batch.
type Plan struct {
	Host     string `json:"host"`
	Parallel int    `json:"parallel"`
	api.MigrationOptions
	Moves []Move `json:"moves"` // sorted by stage
	// Timeout and Force are those of api.ShutdownArgs.
	Timeout int64    `json:"timeout,omitempty"`
	Force   bool     `json:"force,omitempty"`
	Notes   []string `json:"notes,omitempty"`
	// Boot is the ID of the boot that a drain is ending, within the Deadline.
	Boot     string        `json:"boot,omitempty"`
	Deadline time.Duration `json:"deadline,omitempty"`
}

// Move is one guest of a batch. Unless it has a destination or stops, it stays as it is, for the stated reason.
type Move struct {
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

	Retry  int            `json:"-"` // the number of earlier attempts
	result api.MoveResult // of its migration
}

// Planned reports whether the batch does anything with the guest.
func (m Move) Planned() bool { return m.To != "" || m.Stops }

// CommandPlan has the host as its target, so that its batches exclude each other.
func (p Plan) CommandPlan() (command.Plan, error) {
	target := deps.GuestTarget("host "+p.Host, p.Host)
	plan := command.Plan{Targets: []command.Target{target}, Record: p, Backend: true, Once: true, Notes: p.Notes}
	for _, m := range p.Moves {
		plan.Guests = append(plan.Guests, m.PlannedGuest)
	}
	return plan, nil
}

// KeyOf returns the idempotency key of the current attempt at a move.
func KeyOf(c command.Command, m Move) string {
	key := "command " + c.Key + " " + m.UUID
	switch m.Retry {
	case 0:
		return key
	case 1:
		return key + " again"
	}
	return fmt.Sprint(key, " again ", m.Retry)
}

// attempt returns the current attempt at a move, and its command. That is absent if the attempt is due.
func (k Batch) attempt(ctx context.Context, c command.Command, p Plan, m Move) (Move, command.Child, error) {
	children := k.Commands().Children(c)
	child, err := children.Find(ctx, KeyOf(c, m))
	for err == nil && hasFailed(child) && k.Retries(p) {
		next := m
		next.Retry++
		var following command.Child
		following, err = children.Find(ctx, KeyOf(c, next))
		isDue := next.Retry == 1 && c.Cancelled == ""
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

// Tally sorts the moves of a batch by their state.
type Tally struct {
	waiting  []Move // of the current stage
	later    int    // number of those that wait for their stage
	active   []command.Child
	Moved    []Move
	Failed   map[string]string // reasons by guest name
	spare    []Move            // further attempts at failed moves, for which the batch does not wait
	progress model.Progress
}

// Tally observes the sub-commands of a batch.
func (k Batch) Tally(ctx context.Context, c command.Command, p Plan) (Tally, error) {
	t := Tally{Failed: map[string]string{}}
	var ongoing, staying []string
	var pause time.Duration
	held := false
	for i, m := range p.Moves {
		held = held || i > 0 && m.Stage != p.Moves[i-1].Stage && (len(t.waiting)+len(t.active) > 0 || pause > 0)
		if !m.Planned() {
			t.Failed[m.Guest], staying = m.Reason, append(staying, m.Guest)
			continue
		}
		m, child, err := k.attempt(ctx, c, p, m)
		if err != nil {
			return t, err
		}
		t.progress.Total += m.Memory
		done, found := m.Memory, child.Status != command.ChildAbsent
		switch refusal, refused := k.refused.Load(KeyOf(c, m)); {
		case !found && refused:
			t.Failed[m.Guest] = fmt.Sprint(refusal)
		case !found && c.Cancelled != "":
			t.Failed[m.Guest] = "its " + k.Noun + " had not started"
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
			t.Failed[m.Guest] = child.Result()
			if hasFailed(child) && k.Now().Sub(child.Finished) > sparePause {
				m.Retry++
				t.spare = append(t.spare, m)
			}
		default:
			_ = json.Unmarshal(child.Answer, &m.result) //nolint:errcheck // only its times are used
			if t.Moved = append(t.Moved, m); m.Delay > 0 {
				pause = max(pause, time.Duration(m.Delay)*time.Second-k.Now().Sub(child.Finished))
			}
		}
		t.progress.Done += done
	}
	t.progress.Phase = fmt.Sprintf("%d of %d guests %s%s%s", len(t.Moved), len(p.Moves), k.Past,
		List(", "+k.Ongoing+" ", ongoing), List(", cannot "+k.Verb+" ", staying))
	if pause > 0 && len(t.active) == 0 {
		t.progress.Phase += ", waiting before the next priority"
	}
	return t, nil
}

// List joins items after a prefix, or returns "" if there are none.
func List(prefix string, items []string) string {
	if len(items) == 0 {
		return ""
	}
	return prefix + strings.Join(items, ", ")
}

// Start implements deps.Command. Tend submits the commands.
func (k Batch) Start(ctx context.Context, c command.Command, p Plan) error {
	if k.Prepare == nil {
		return nil
	}
	return k.Prepare(ctx, c, p)
}

// Status implements deps.Command.
func (k Batch) Status(ctx context.Context, c command.Command, p Plan) (command.Status, error) {
	t, err := k.Tally(ctx, c, p)
	if len(t.waiting)+len(t.active)+t.later == 0 {
		return command.Status{Where: command.Ended}, err
	}
	return command.Status{Where: command.Running, Progress: t.progress}, err
}

// Tend implements command.Tender. It fills the free places, and repeats a cancellation that crossed a submission.
func (k Batch) Tend(ctx context.Context, c command.Command, _ command.Status) error {
	var p Plan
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
	t, err := k.Tally(ctx, c, p)
	next, places := k.due(p, t)
	n := min(len(next), places-len(t.active), cmp.Or(k.Burst, places))
	if err != nil || n <= 0 {
		return err
	}
	unprepared := k.Start(ctx, c, p) // the daemon may have been killed before Start
	parallel.Do(n, func(i int) {
		m, err := next[i], unprepared
		if err == nil {
			err = k.submit(ctx, c, p, m)
		}
		if err != nil && ctx.Err() == nil {
			k.refused.Store(KeyOf(c, m), err)
		}
	})
	return nil
}

// sparePause separates the attempts at a move during a shutdown.
const sparePause = 15 * time.Second

// due returns the moves to submit, and how many commands may then run.
func (k Batch) due(p Plan, t Tally) (_ []Move, places int) {
	if p.Boot != "" && k.Retries(p) && len(t.active) > 0 && len(t.waiting) == 0 {
		// 'host leave' repeats the drain only after its end, which a hung guest can prevent until the deadline.
		return t.spare, p.Parallel
	}
	first := slices.DeleteFunc(slices.Clone(t.waiting), func(m Move) bool { return m.Retry > 0 })
	switch {
	case k.Together:
		return t.waiting, p.Parallel
	case len(first) > 0:
		return first, p.Parallel
	case p.Boot != "":
		return t.waiting, p.Parallel
	}
	return t.waiting, 1
}

func (k Batch) submit(ctx context.Context, c command.Command, p Plan, m Move) error {
	req := k.Request(p, m)
	if req.Kind == api.KindGuestMigrate && m.To != k.Host {
		if hello, err := api.CallHello.Do(ctx, k.Peers, m.To, api.None{}); err == nil && hello.Drained {
			return fmt.Errorf("its destination %s has been drained meanwhile", m.To)
		}
	}
	if p.Boot != "" {
		if load, err := locate.CallLoad.Do(ctx, k.Peers, m.To, api.None{}); err == nil && load.Drained {
			return fmt.Errorf("its destination %s is shutting down too", m.To)
		}
	}
	_, err := k.Commands().Children(c).Ensure(ctx, KeyOf(c, m), req)
	return err
}

// Cancel implements deps.Command.
func (k Batch) Cancel(ctx context.Context, c command.Command) error {
	var p Plan
	if err := deps.DecodeKnownPlan(c, &p); err != nil {
		return err
	}
	t, err := k.Tally(ctx, c, p)
	return errors.Join(err, k.Commands().Children(c).Cancel(ctx, t.active...))
}

// Forget drops the refusals of a batch that has ended.
func (k Batch) Forget(c command.Command, p Plan) {
	for _, m := range p.Moves {
		k.refused.Delete(KeyOf(c, m))
		m.Retry++
		k.refused.Delete(KeyOf(c, m))
	}
}

// WhereNow finds the host of each guest of a batch whose executor has failed; it is "" for a guest that runs nowhere.
func (k Batch) WhereNow(ctx context.Context, c command.Command) (moves []Move, hosts []string, err error) {
	var p Plan
	if len(c.Plan) == 0 || deps.DecodePlan(c, &p) != nil || len(p.Moves) == 0 {
		return nil, nil, deps.Undetermined("the result can be determined only on %s; "+
			"check 'virtlvm host list', then run 'virtlvm command resolve'", c.Executor)
	}
	for _, m := range p.Moves {
		w := k.Locate(ctx, locate.Query(m.Guest, m.UUID))
		switch running := w.Running(); {
		case len(running) > 1:
			return nil, nil, deps.Undetermined("guest %s is still migrating", m.Guest)
		case len(running) == 1:
			hosts = append(hosts, running[0])
		case w.Unknown != nil:
			return nil, nil, w.Unknown
		default:
			hosts = append(hosts, "")
		}
	}
	return p.Moves, hosts, nil
}

// InvestigateByHost judges a batch whose executor has failed by the host of each guest.
func (k Batch) InvestigateByHost(ctx context.Context, c command.Command, reached func(m Move, host string) bool) (command.Verdict, error) {
	moves, hosts, err := k.WhereNow(ctx, c)
	var left []string
	for i, m := range moves {
		if !reached(m, hosts[i]) {
			left = append(left, m.Guest)
		}
	}
	if len(left) > 0 {
		return deps.NotDone("%s failed before these guests were %s: %s; repeat the command", c.Executor, k.Past, strings.Join(left, ", ")), err
	}
	return deps.Done("all guests were %s before %s failed", k.Past, c.Executor), err
}

// Choose selects the destination of the guest with an index in the survey.
func (m *Move) Choose(survey placement.Survey, index int, rules placement.Rules) {
	choice := survey.ChooseOrTry(index, rules)
	survey.Promise(index, choice.Host)
	rules.Put(choice.Host)
	m.To, m.Hosts, m.Reason = choice.Host, choice.Hosts, choice.Reason()
}

// Destinations describes where each guest has moved.
func (t Tally) Destinations() (all []string) {
	for _, m := range t.Moved {
		if all = append(all, m.Guest+" to "+m.To); m.result.Duration > 0 {
			all[len(all)-1] += " (" + deps.MigrationTimes(m.result) + ")"
		}
	}
	return all
}

// Failures names each guest that has failed, with the reason.
func (t Tally) Failures() string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(t.Failed)) {
		all = append(all, fmt.Sprintf("%s (%s)", name, t.Failed[name]))
	}
	return strings.Join(all, ", ")
}
