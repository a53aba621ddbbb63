package snapshot

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/sequence"
	"virtlvm/internal/disk/chain"
)

// rollback is snapshot.rollback: a revert with the commands that usually surround it.
//
// Steps:
//  1. guest.stop stops a running guest.
//  2. snapshot.create keeps the present state, if that is requested.
//  3. snapshot.revert reverts the guest.
//  4. guest.start starts it, if that is requested. After a failure or a cancellation, it starts a guest that step 1 has stopped.
//
// Commit point: that of step 3.
//
// After a crash: each step has its own recovery. A restarted daemon continues. After a restart of the host no further step
// begins, so the guest can remain shut off.
type rollback struct{ sequence.Runner }

// rollbackPlan is the stored plan. Its Name is never empty.
type rollbackPlan struct {
	api.RollbackArgs
	Running bool `json:"running,omitempty"`
	// Subjects are those of step 3.
	Subjects *revertSubjects `json:"subjects,omitempty"`

	subject *subject // as planned; not stored
}

type rollbackRun = kind.Run[rollbackPlan]

func (k rollback) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.RollbackArgs, rollbackPlan]{
		Place: func(ctx context.Context, args api.RollbackArgs) (string, error) {
			return k.Lookup().Place(ctx, args.Guest)
		},
		Plan:      k.Plan,
		Explain:   k.Explain,
		Work:      kind.Always(sequence.Work(k.Runner, k.finish)),
		Judge:     k.judge,
		Unplanned: func(args api.RollbackArgs) rollbackPlan { return rollbackPlan{RollbackArgs: args} },
		Result: func(_ context.Context, r *rollbackRun) any {
			return api.GuestSnapshotResult{Guest: r.Plan.Guest, Name: r.Plan.Name}
		},
	})
}

func (k rollback) Plan(ctx context.Context, args api.RollbackArgs) (command.Plan, error) {
	revert := reversion{switcher{base{k.Deps}}}
	guest, err := revert.find(ctx, args.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	stopsGuest := guest.running && (args.Start || args.Force)
	mustStop := guest.running && !stopsGuest && command.AssumesStop(ctx)
	plan := rollbackPlan{RollbackArgs: args, Running: stopsGuest, subject: guest}
	plan.Name, err = guest.revertTarget(args.Name) // step 2 changes the current snapshot
	if err != nil {
		return command.Plan{}, err
	}
	plan.Subjects = guest.revertSubjects(plan.Name)
	if err := guest.checkNoDeletion(); err != nil {
		return command.Plan{}, err
	}

	// Whatever would refuse the revert must do so before the guest is stopped.
	checked := guest
	if stopsGuest || mustStop {
		checked = guest.asStopped()
	}
	snap, err := revert.check(ctx, checked, plan.Name)
	if err != nil {
		return command.Plan{}, err
	}
	if err := k.checkKeepAs(guest, args.KeepAs); err != nil {
		return command.Plan{}, err
	}
	notes := []string{revert.describe(guest, snap, args.KeepAs)}
	if plan.Running {
		if err := k.checkBeforeStop(ctx, guest, snap, plan); err != nil {
			return command.Plan{}, err
		}
		notes = append(notes, "the guest is running, and is stopped first")
	}
	var stop command.RequiredStop
	if mustStop {
		stop.Guest = guest.Guest
	}

	// The guest itself is the target of the steps.
	targets := []command.Target{command.GuestTarget("rollback of "+guest.UUID, guest.Guest)}
	return command.Plan{Targets: targets, Record: plan, Notes: notes, Stop: stop, Backend: true, Once: true}, nil
}

// checkBeforeStop returns the refusals of the steps that can be foreseen while the guest runs.
func (k rollback) checkBeforeStop(ctx context.Context, guest *subject, snap *chain.Snapshot, plan rollbackPlan) error {
	requests := plan.requests(k.Host)
	for _, request := range requests[:len(requests)-1] {
		if _, err := k.Commands().Preview(ctx, request); err != nil {
			return err
		}
	}
	if plan.KeepAs == "" {
		_, err := reversion{switcher{base{k.Deps}}}.intend(ctx, guest, snap)
		return err
	}
	defined, err := k.Local().Defined(guest.Guest)
	if err == nil && defined == nil {
		return refuse.InUse("guest %s is transient, so its state cannot be kept once it is stopped; run %s, and revert it without --keep-as",
			guest.Guest, api.Advise("virtlvm snapshot create %s %s", guest.Guest, plan.KeepAs))
	}
	return err
}

func (rollback) checkKeepAs(guest *subject, name string) error {
	if name == "" {
		return nil
	}
	if err := chain.CheckText(name, ""); err != nil {
		return refuse.BadRequest("%v", err)
	}
	if guest.Find(name) != nil {
		return refuse.InUse("guest %s already has a snapshot %q; specify another name for the present state", guest.Guest, name)
	}
	return nil
}

// requests returns steps 1 to 3, as far as they apply.
func (p rollbackPlan) requests(host string) (all []api.CommandRequest) {
	if p.Running {
		all = append(all, command.NewRequest(api.KindGuestStop, host, api.StopArgs{Guest: p.Guest, Force: p.Force, Timeout: p.Timeout}))
	}
	if p.KeepAs != "" {
		keep := api.SnapshotCreateArgs{Guest: p.Guest, Name: p.KeepAs, Description: "before the revert to " + p.Name}
		all = append(all, command.NewRequest(api.KindSnapshotCreate, host, keep))
	}
	return append(all, command.NewRequest(api.KindSnapshotRevert, host, api.GuestSnapshotArgs{Guest: p.Guest, Name: p.Name}))
}

func (k rollback) finish(ctx context.Context, r *rollbackRun) error {
	steps, last, err := k.Steps(ctx, r.Command)
	if err != nil {
		return err
	}
	obstacle := api.Text{Message: k.Halted(r.Command)}
	if last.Kind == api.KindGuestStart {
		return r.Plan.outcome(steps, obstacle)
	}

	requests := r.Plan.requests(k.Host)
	mayContinue := len(steps) == 0 || last.Status == command.ChildDone
	if obstacle.Message == "" && mayContinue && len(steps) < len(requests) {
		err := k.submitStep(ctx, r.Command, steps, r.Plan, requests[len(steps)])
		if err == nil {
			return sequence.StepRuns()
		}
		obstacle = api.Textf("%v", err)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}

	wasStopped := hasSucceeded(steps, api.KindGuestStop)
	isReverted := hasSucceeded(steps, api.KindSnapshotRevert)
	needsStart := r.Plan.Start && (wasStopped || isReverted)
	if !needsStart || r.Rebooted {
		return r.Plan.outcome(steps, obstacle)
	}
	if obstacle.Message != "" { // the result after the start cannot repeat a refusal
		api.Warn(ctx, api.WarnOther, "", "%s", obstacle)
	}
	err = k.start(ctx, r.Command, steps, r.Plan)
	if err == nil {
		return sequence.StepRuns()
	}
	if ctx.Err() != nil { // the refusal proves nothing
		return ctx.Err()
	}
	return r.Plan.outcome(steps, api.Textf("%v", err))
}

// submitStep binds the revert of a confirmed command to what that has shown, because the shutdown can take minutes.
func (k rollback) submitStep(
	ctx context.Context, cmd command.Command, done []command.Child, plan rollbackPlan, step api.CommandRequest,
) error {
	if step.Kind != api.KindSnapshotRevert || !cmd.Confirmed {
		return k.Submit(ctx, cmd, done, step)
	}

	// If the subjects are still the same after the preview, its digest stands for them.
	step.Cause = cmd.Cause
	preview, err := k.Commands().Preview(ctx, step)
	if err != nil {
		return err
	}
	guest, err := base{k.Deps}.find(view.New(ctx), plan.Guest)
	if err != nil {
		return err
	}
	if err := plan.Subjects.checkSnapshot(guest, plan.Name); err != nil {
		return err
	}
	if plan.KeepAs == "" {
		if err := plan.Subjects.checkChanges(guest, plan.Name); err != nil {
			return err
		}
	}
	step, err = step.Confirm(preview.Digest)
	if err != nil {
		return err
	}
	return k.Submit(ctx, cmd, done, step)
}

// start prefers the host on which the guest was running.
func (k rollback) start(ctx context.Context, cmd command.Command, done []command.Child, plan rollbackPlan) error {
	here := command.NewRequest(api.KindGuestStart, "", api.StartArgs{Guest: plan.Guest, On: k.Host})
	if plan.Running && k.Submit(ctx, cmd, done, here) == nil {
		return nil
	}
	return k.Submit(ctx, cmd, done, command.NewRequest(api.KindGuestStart, "", api.StartArgs{Guest: plan.Guest}))
}

func hasSucceeded(steps []command.Child, name string) bool {
	return slices.ContainsFunc(steps, func(step command.Child) bool { return step.Kind == name && step.Status == command.ChildDone })
}

// outcome reports all steps. obstacle is why no further one was submitted, if anything prevented that.
func (p rollbackPlan) outcome(steps []command.Child, obstacle api.Text) error {
	var lines []api.Text
	for _, step := range steps {
		lines = append(lines, step.Lines()...)
	}
	isReverted := hasSucceeded(steps, api.KindSnapshotRevert)
	if isReverted && p.Start == hasSucceeded(steps, api.KindGuestStart) {
		return kind.DoneWith(lines...)
	}
	failure := "guest " + p.Guest + " was not reverted"
	if isReverted {
		failure = "guest " + p.Guest + " was reverted, but not started"
	}
	if obstacle.Message != "" {
		lines = append(lines, obstacle)
	}
	return kind.Failed("%s: %s", failure, command.JoinTexts(lines, "; "))
}

func (rollback) judge(_ context.Context, r *rollbackRun) error {
	return kind.Failed("%s became unavailable, so guest %s may be shut off, and may have been reverted; see %s",
		cmp.Or(r.Executor, "its host"), r.Plan.Guest, api.Advise("virtlvm snapshot list %s", r.Plan.Guest))
}
