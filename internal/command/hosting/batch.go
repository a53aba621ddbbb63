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
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
)

// batch is what a drain and a restore share. It migrates each guest with a guest.migrate command of its own, which
// survives failures as any other. An idempotency key ties that command to the batch, so it is submitted only once.
type batch struct {
	cluster
	// record updates the mark before the first migration. It must be repeatable.
	record func(*placement.Mark, batchPlan, time.Time)
	// refused maps the keys of migrations that were not accepted to the reason. A restarted daemon tries them again.
	refused *sync.Map
}

func newBatch(c cluster, record func(*placement.Mark, batchPlan, time.Time)) batch {
	return batch{c, record, &sync.Map{}}
}

type batchPlan struct {
	Host         string `json:"host"`
	Parallel     int    `json:"parallel"`
	AutoConverge bool   `json:"auto_converge,omitempty"`
	Moves        []move `json:"moves"`
}

// move is one guest of a batch. Without a destination it stays, for the stated reason.
type move struct {
	api.PlannedGuest
	UUID       string `json:"uuid"`
	Memory     int64  `json:"memory,omitempty"` // bytes
	Persistent bool   `json:"persistent,omitempty"`
	// Temporary: a drain creates the definition on the destination, and a restore removes it again.
	Temporary bool `json:"temporary,omitempty"`
	Undefine  bool `json:"undefine,omitempty"`

	again bool // the second attempt
}

func (k batch) newPlan(host string, parallel int, autoConverge bool) (batchPlan, error) {
	const most = 64
	switch {
	case host != k.Host:
		return batchPlan{}, deps.BadRequest("the command for host %q cannot run on %s; omit --host", host, k.Host)
	case parallel < 0 || parallel > most:
		return batchPlan{}, deps.BadRequest("invalid number of parallel migrations %d; specify 1 to %d", parallel, most)
	}
	return batchPlan{Host: host, Parallel: cmp.Or(parallel, api.DefaultParallelMigrations), AutoConverge: autoConverge}, nil
}

func placeOn(host string) (string, error) {
	if err := api.CheckHostName(host); err != nil {
		return "", deps.BadRequest("%v", err)
	}
	return host, nil
}

// plan has the host as its target, so that drains and restores exclude each other.
func (p batchPlan) plan() (command.Plan, error) {
	rec, err := deps.EncodePlan(p)
	plan := command.Plan{Targets: []command.Target{deps.GuestTarget("host "+p.Host, p.Host)}, Record: rec, Backend: true, Once: true}
	for _, m := range p.Moves {
		plan.Guests = append(plan.Guests, m.PlannedGuest)
	}
	return plan, err
}

func (p batchPlan) request(m move) api.CommandRequest {
	args, _ := json.Marshal(api.MigrateArgs{Guest: m.Guest, To: m.To, Persistent: m.Persistent, UndefineSource: m.Undefine, AutoConverge: p.AutoConverge})
	return api.CommandRequest{Kind: api.KindGuestMigrate, Args: args, Executor: m.From}
}

// preview returns why a migration would be refused.
func (k batch) preview(ctx context.Context, p batchPlan, m move) error {
	_, err := k.Commands().Preview(ctx, p.request(m))
	return err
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

func (k batch) updateMark(change func(*placement.Mark)) error {
	file := k.Placement().Mark
	mark, err := file.Read()
	if err != nil {
		return err
	}
	change(&mark)
	return file.Write(mark)
}

func (k batch) writeMark(p batchPlan) error {
	return k.updateMark(func(m *placement.Mark) { k.record(m, p, k.Now()) })
}

func keyOf(c command.Command, m move) string {
	if m.again {
		return "command " + c.Key + " " + m.UUID + " again"
	}
	return "command " + c.Key + " " + m.UUID
}

// attempt returns the current attempt at a move and its command, if that has been submitted. Parallel migrations can
// fail merely because they overload a host, so a failed one is tried once more, alone.
func (k batch) attempt(ctx context.Context, c command.Command, p batchPlan, m move) (_ move, child api.Command, found bool, err error) {
	child, found, err = k.Commands().Submitted(ctx, keyOf(c, m))
	failed := found && model.CommandState(child.State).Final() && child.Error != "" && child.Cancelled == ""
	if !failed || p.Parallel == 1 || len(p.Moves) == 1 {
		return m, child, found, err
	}
	retry := m
	retry.again = true
	second, found, err := k.Commands().Submitted(ctx, keyOf(c, retry))
	if !found && c.Cancelled != "" {
		return m, child, true, err
	}
	return retry, second, found, err
}

// tally sorts the moves of a batch by their state.
type tally struct {
	waiting  []move
	active   []api.Command
	moved    []move
	failed   map[string]string // reasons by guest name
	progress model.Progress
}

func (k batch) tally(ctx context.Context, c command.Command, p batchPlan) (tally, error) {
	t := tally{failed: map[string]string{}}
	var migrating, staying []string
	for _, m := range p.Moves {
		if m.To == "" {
			t.failed[m.Guest], staying = m.Reason, append(staying, m.Guest)
			continue
		}
		m, child, found, err := k.attempt(ctx, c, p, m)
		if err != nil {
			return t, err
		}
		t.progress.Total += m.Memory
		done := m.Memory
		switch refusal, refused := k.refused.Load(keyOf(c, m)); {
		case !found && refused:
			t.failed[m.Guest] = fmt.Sprint(refusal)
		case !found && c.Cancelled != "":
			t.failed[m.Guest] = "its migration had not started"
		case !found:
			t.waiting, done = append(t.waiting, m), 0
		case child.State == string(model.StateReconcileSkip):
			t.failed[m.Guest] = fmt.Sprintf("the result is unknown; see 'virtlvm command show %d'", child.ID)
		case !model.CommandState(child.State).Final():
			t.active, migrating, done = append(t.active, child), append(migrating, m.Guest), 0
			if sample := child.Progress; sample != nil && sample.Total > 0 {
				done = int64(float64(m.Memory) * float64(sample.Done) / float64(sample.Total))
			}
		case child.Error != "":
			t.failed[m.Guest] = child.Error
		default:
			t.moved = append(t.moved, m)
		}
		t.progress.Done += done
	}
	t.progress.Phase = fmt.Sprintf("%d of %d guests migrated%s%s", len(t.moved), len(p.Moves), list(", migrating ", migrating), list(", cannot move ", staying))
	return t, nil
}

func list(prefix string, items []string) string {
	if len(items) == 0 {
		return ""
	}
	return prefix + strings.Join(items, ", ")
}

// Start implements deps.Command. Tend submits the migrations.
func (k batch) Start(_ context.Context, _ command.Command, p batchPlan) error { return k.writeMark(p) }

// Status implements deps.Command.
func (k batch) Status(ctx context.Context, c command.Command, p batchPlan) (command.Status, error) {
	t, err := k.tally(ctx, c, p)
	if len(t.waiting)+len(t.active) == 0 {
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
	t, err := k.tally(ctx, c, p)
	next, places := slices.DeleteFunc(slices.Clone(t.waiting), func(m move) bool { return m.again }), p.Parallel
	if len(next) == 0 {
		next, places = t.waiting, 1
	}
	n := min(len(next), places-len(t.active))
	if err != nil || n <= 0 {
		return err
	}
	unmarked := k.writeMark(p) // the daemon may have been killed before Start
	inParallel(n, func(i int) {
		m, err := next[i], unmarked
		if err == nil {
			err = k.submit(ctx, c, p, m)
		}
		if err != nil && ctx.Err() == nil {
			k.refused.Store(keyOf(c, m), err)
		}
	})
	return nil
}

func (k batch) submit(ctx context.Context, c command.Command, p batchPlan, m move) error {
	var hello api.Hello
	if m.To != k.Host && k.Peers.Call(ctx, m.To, api.RoutePeerHello, struct{}{}, &hello) == nil && hello.Drained {
		return fmt.Errorf("its destination %s has been drained meanwhile", m.To)
	}
	req := p.request(m)
	req.IdempotencyKey = keyOf(c, m)
	_, err := k.Commands().Request(ctx, req, fmt.Sprintf("%s, %s %d", c.Cause, c.Kind, c.ID))
	return err
}

// Cancel implements deps.Command.
func (k batch) Cancel(ctx context.Context, c command.Command) error {
	var p batchPlan
	if err := deps.DecodeKnownPlan(c, &p); err != nil {
		return err
	}
	t, err := k.tally(ctx, c, p)
	for _, child := range t.active {
		if child.Cancelled != "" {
			continue
		}
		_, failed := k.Commands().Cancel(ctx, child.ID, api.CancelRequest{}, fmt.Sprintf("%s %d", c.Kind, c.ID))
		if api.KindOf(failed) != api.KindBadRequest { // it has ended, or is being reconciled
			err = errors.Join(err, failed)
		}
	}
	return err
}

// forget drops the refusals of a batch that has ended.
func (k batch) forget(c command.Command, p batchPlan) {
	for _, m := range p.Moves {
		k.refused.Delete(keyOf(c, m))
		m.again = true
		k.refused.Delete(keyOf(c, m))
	}
}

// Result implements deps.Command.
func (batch) Result(_ context.Context, _ command.Command, p batchPlan) any {
	r := api.HostResult{Host: p.Host, Guests: []api.MigratedGuest{}}
	for _, m := range p.Moves {
		if m.To != "" {
			r.Guests = append(r.Guests, api.MigratedGuest{Guest: m.Guest, From: m.From, To: m.To})
		}
	}
	return r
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
