package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sync/errgroup"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

// batch runs one background command for each of some guests, side by side.
type batch struct {
	p        *program
	c        *cli.Context
	job      guestJob
	conn     *client.Client
	executor string
	runs     []*guestRun
}

// guestRun is the part of one guest in a batch.
type guestRun struct {
	name    string
	skipped string // why there is nothing to do
	plan    api.CommandPlan
	command api.Command // zero unless it was submitted
	err     error
	// isMatched is set if a pattern or an option has selected the guest, rather than its name.
	isMatched bool
	// priority and delay are those of its automatic restart, if the job follows them.
	priority int
	delay    time.Duration
	// hasAgent is set if its agent was connected before a rolling reboot, and boot says what was seen afterwards.
	hasAgent bool
	boot     string
}

func (r *guestRun) isPending() bool { return r.skipped == "" && r.err == nil }

// Results of a guestRun.
const (
	resultOK      = "ok"
	resultSkipped = "skipped"
	resultFailed  = "failed"
)

func (r *guestRun) result() string {
	switch {
	case r.skipped != "":
		return resultSkipped
	case r.err == nil:
		return resultOK
	case api.KindOf(r.err) == api.KindUnknown, r.command.ID != 0 && r.command.Finished.IsZero():
		return api.Unknown
	}
	return resultFailed
}

// guestResult is one line of the JSON output. It has the fields of the command, if that was submitted.
type guestResult struct {
	*api.Command
	Guest   string           `json:"guest"`
	Result  string           `json:"result"`
	Message string           `json:"message,omitempty"`
	Plan    *api.CommandPlan `json:"plan,omitempty"`
}

func (b batch) run() error {
	if b.job.isRolling {
		b.each(parallelCommands, b.checkAgent)
	}
	if b.c.Bool("plan") {
		b.planAll()
		return errors.Join(b.printPlans(), b.report())
	}
	if b.p.needsPlan(b.c, b.review()) {
		if err := b.approve(); err != nil {
			return err
		}
	}
	if b.job.isRolling {
		b.roll()
	} else {
		b.runByPriority()
	}
	return b.report()
}

// runByPriority begins a priority when the commands of the higher ones have ended, and their delays have passed. Without waiting for
// the commands, only their order remains.
func (b batch) runByPriority() {
	for rest := b.pending(); len(rest) > 0; {
		size := slices.IndexFunc(rest, func(r *guestRun) bool { return r.priority != rest[0].priority })
		if size < 0 {
			size = len(rest)
		}
		stage := b
		stage.runs = rest[:size]
		rest = rest[size:]

		next := stage.runSideBySide()
		if left := time.Until(next); len(rest) > 0 && left > 0 {
			b.notify("waiting " + duration(left) + " before the guests with a lower priority")
			b.sleep(left)
		}
	}
}

// runSideBySide returns when the delays of the guests will have passed.
func (b batch) runSideBySide() (next time.Time) {
	var turn, nextMu sync.Mutex
	b.each(b.parallel(), func(r *guestRun) error {
		if err := b.submit(r, &turn); err != nil || b.c.Bool("detach") {
			return err
		}
		if err := b.await(r); err != nil {
			return err
		}
		nextMu.Lock()
		defer nextMu.Unlock()
		if end := time.Now().Add(r.delay); end.After(next) {
			next = end
		}
		return nil
	})
	return next
}

// sleep ends early if the command is interrupted.
func (b batch) sleep(d time.Duration) {
	select {
	case <-time.After(d):
	case <-b.c.Done():
	}
}

// notify explains a wait on standard error.
func (b batch) notify(text string) {
	if b.c.Bool("json") {
		return
	}
	_ = b.p.out.Flush() // the last flush reports it
	fmt.Fprintln(b.c.App.ErrWriter, text)
}

func (b batch) parallel() int { return cmp.Or(b.c.Int("parallel"), b.job.parallel) }

// review is that of the guests that are still pending.
func (b batch) review() review {
	r := b.job.review(b.c, b.pending())
	r.isAnnounced = b.job.deletes
	return r
}

// each calls work for the pending runs, and shows on a terminal how many have ended.
func (b batch) each(parallel int, work func(*guestRun) error) {
	pending := b.pending()
	var ended atomic.Int64
	finished := make(chan struct{})
	go func() {
		defer close(finished)
		var workers errgroup.Group
		workers.SetLimit(parallel)
		for _, r := range pending {
			workers.Go(func() error {
				r.err = errors.New("it was not begun, because the command was interrupted")
				if b.c.Err() == nil {
					r.err = work(r)
					b.skipIfNeedless(r)
				}
				ended.Add(1)
				return nil
			})
		}
		_ = workers.Wait() //nolint:errcheck // the runs have the errors
	}()
	if b.p.width == 0 || b.c.Bool("json") || len(pending) < 2 {
		<-finished
		return
	}
	defer b.p.printf("\r\x1b[K")
	for {
		b.p.printf("\r%d of %d guests", ended.Load(), len(pending))
		_ = b.p.out.Flush() // the last flush reports it
		select {
		case <-finished:
			return
		case <-time.After(b.p.pause / 4):
		}
	}
}

// skipIfNeedless turns a refusal into a skip if the guest is in the requested state.
func (b batch) skipIfNeedless(r *guestRun) {
	isMissing := r.command.ID == 0 && api.KindOf(r.err) == api.KindNotFound
	if !isMissing || b.job.needlessIfMissing == nil {
		return
	}
	r.skipped = b.job.needlessIfMissing(b.c, b.conn, r.name)
	if r.skipped != "" {
		r.err = nil
	}
}

func (b batch) pending() (runs []*guestRun) {
	for _, r := range b.runs {
		if r.isPending() {
			runs = append(runs, r)
		}
	}
	return runs
}

func (b batch) request(r *guestRun) (api.CommandRequest, error) {
	arguments, err := b.job.arguments(b.c, r.name)
	if err != nil {
		return api.CommandRequest{}, err
	}
	return newRequest(b.c, b.job.kind, arguments, b.executor)
}

// planner returns a function that requests plans, for all of which the hosts survey the cluster once.
func (b batch) planner() func(api.CommandRequest) (api.CommandPlan, error) {
	together := *b.c
	together.Context = client.ForDisplay(b.c.Context)
	return func(req api.CommandRequest) (api.CommandPlan, error) { return requestPlan(&together, b.conn, req) }
}

// planAll requests the plans. A guest whose plan is refused is no longer pending.
func (b batch) planAll() {
	parallel := b.parallel()
	if b.job.inTurn {
		parallel = 1
	}
	var placed []api.PlannedGuest
	requestPlan := b.planner()
	b.each(parallel, func(r *guestRun) error {
		req, err := b.request(r)
		if err != nil {
			return err
		}
		req.Assume = placed
		r.plan, err = requestPlan(req)
		if err != nil || !b.job.inTurn {
			return err
		}
		for _, g := range r.plan.Guests {
			placed = append(placed, api.PlannedGuest{Guest: g.Guest, To: g.To})
		}
		return nil
	})
}

func (b batch) printPlans() error {
	pending := b.pending()
	if b.c.Bool("json") || len(pending) == 0 {
		return nil
	}
	defer b.p.printf("\n")
	return b.p.reviewedPlan(b.c, b.conn, b.review(), combinedPlan(pending))
}

// approve reviews the plans together.
func (b batch) approve() error {
	b.planAll()
	pending := b.pending()
	if len(pending) == 0 || b.haltedBy() != nil {
		return nil
	}
	plan := combinedPlan(pending)
	if b.p.mayAsk(b.c) {
		plan.Warnings = slices.Concat(plan.Warnings, b.refusals())
	}
	if err := b.p.approve(b.c, b.conn, b.review(), plan); err != nil {
		return err
	}
	if len(pending) == 1 || !b.p.mayAsk(b.c) {
		return nil
	}
	return b.checkPlans()
}

// refusals name the guests that are left out, so that nobody agrees to change half of a group unawares.
func (b batch) refusals() (all []api.Warning) {
	for _, r := range b.runs {
		if r.err != nil {
			all = append(all, api.Warning{Code: api.WarnOther, Message: r.name + " is left out: " + r.err.Error()})
		}
	}
	return all
}

// checkPlans refuses the whole batch if a plan has changed while the user was asked. Each submission is bound only to its own.
func (b batch) checkPlans() error {
	var workers errgroup.Group
	workers.SetLimit(b.parallel())
	requestPlan := b.planner()
	for _, r := range b.pending() {
		workers.Go(func() error { return b.checkPlan(r, requestPlan) })
	}
	return workers.Wait()
}

func (b batch) checkPlan(r *guestRun, requestPlan func(api.CommandRequest) (api.CommandPlan, error)) error {
	req, err := b.request(r)
	if err != nil {
		return err
	}
	req.Executor = cmp.Or(req.Executor, r.plan.Host)
	plan, err := requestPlan(req)
	isConflict := api.KindOf(err) == api.KindInUse || api.KindOf(err) == api.KindHeld
	if err != nil && !isConflict {
		return api.Errorf(api.KindOf(err), "nothing was done for any guest, because the plan for %s cannot be confirmed: %v", r.name, err)
	}
	if err != nil || plan.Digest != r.plan.Digest {
		return api.Errorf(api.KindPlanChanged,
			"the plan for %s has changed since it was confirmed, so nothing was done for any guest; repeat the command to review it", r.name)
	}
	return nil
}

func (b batch) submit(r *guestRun, turn *sync.Mutex) error {
	req, err := b.request(r)
	if err != nil {
		return err
	}
	req, err = req.Confirm(r.plan.Digest)
	if err != nil {
		return err
	}
	if b.job.inTurn {
		turn.Lock()
		defer turn.Unlock()
	}
	r.command, err = limited(b.c, slow, func(ctx context.Context) (api.Command, error) { return b.conn.Run(ctx, req) })
	return err
}

func (b batch) await(r *guestRun) error {
	host := b.c.String("host")
	if b.executor != "" { // the ID belongs to the local journal
		host = ""
	}
	return b.p.followCommand(b.c, b.conn, r.command.ID, host, func(command api.Command) (bool, error) {
		r.command = command
		if !hasEnded(command) {
			return false, nil
		}
		return true, verdict(command)
	})
}

// detail says in one line what has happened to a guest.
func (b batch) detail(r *guestRun) string {
	switch {
	case r.skipped != "":
		return r.skipped
	case r.err != nil:
		return r.err.Error()
	case b.c.Bool("plan"):
		return "the command would be accepted"
	case b.c.Bool("detach"):
		return fmt.Sprint("command ", r.command.ID)
	}
	summary := optional(r.command.Summary)
	if r.command.Kind == api.KindSnapshotRollback { // its first line is only its first step
		summary = strings.Join(r.command.Summary, "; ")
	}
	return fmt.Sprintf("%s%s (command %d)", cmp.Or(summary, result(r.command)), after(", ", r.boot), r.command.ID)
}

// report prints a line for each guest, and returns an error unless all have succeeded or were skipped.
func (b batch) report() error {
	if err := b.printResults(); err != nil {
		return err
	}
	byResult := map[string][]string{}
	for _, r := range b.runs {
		byResult[r.result()] = append(byResult[r.result()], r.name)
	}
	if failed := byResult[resultFailed]; len(failed) > 0 {
		return api.Errorf(api.KindFailed, "the command failed for %d of %d guests: %s", len(failed), len(b.runs), list(failed))
	}
	if unknown := byResult[api.Unknown]; len(unknown) > 0 {
		return api.Errorf(api.KindUnknown, "the result is unknown for %d of %d guests: %s", len(unknown), len(b.runs), list(unknown))
	}
	return nil
}

func (b batch) printResults() error {
	if b.c.Bool("json") {
		return b.printJSON()
	}
	if len(b.runs) == 0 {
		return nil
	}
	for _, r := range b.runs {
		for _, w := range r.command.Warnings {
			b.p.paragraph("warning: ", r.name+": "+w.Message)
		}
	}
	return b.p.table("GUEST|RESULT|DETAIL", collect(b.runs, func(r *guestRun) []string { return []string{r.name, r.result(), b.detail(r)} }))
}

func (b batch) printJSON() error {
	for _, r := range b.runs {
		line := guestResult{Guest: r.name, Result: r.result(), Message: b.detail(r)}
		if r.command.ID != 0 {
			line.Command = &r.command
		}
		if r.plan.Kind != "" {
			line.Plan = &r.plan
		}
		if err := jsonEncoder(b.p.out).Encode(line); err != nil {
			return err
		}
	}
	return nil
}
