package migrate

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/rules"
	"virtlvm/internal/libvirt/rpc"
)

// Migration implements guest.migrate by running virsh in a job on the source. The hooks hand over the locks as in any
// migration (docs/development/handoff.md); the command determines the outcome. This comment describes a live migration.
// A cold one, which moves the definition and then the locks, is described in offline.go.
//
// Steps:
//
//  1. Plan checks the guest and the destination. It changes nothing.
//  2. If the guest is paused and has an NVRAM file that QEMU would leave outdated, Start copies that file. For this, it
//     first defines the guest on the destination if necessary.
//  3. Start runs 'virsh migrate --live' in a job.
//  4. While the job runs, Converge raises the allowed downtime, or aborts a migration that is cancelled or cannot complete.
//  5. Conclude finds out where the guest is. After a failure, it withdraws the definition of step 2.
//
// Commit point: the switchover, which libvirt performs during the job. The command stores nothing about it. The evidence
// is the guest's location, together with the exit record of the job.
//
// After a crash: the job outlives the daemon, and the next daemon continues with steps 4 and 5. It does not repeat
// Start, so the command fails if the job had not been started. If the source host fails before the switchover, the guest
// stops with it; afterwards, the guest keeps running on the destination. An origin on another host finds out which by
// calling Judge, and the source runs step 5 when it returns. Both hosts use the same disks, so nothing has to be
// undone on the storage, and the engine, not the command, completes the handoff of the locks.
type Migration struct{ deps.Deps }

type migrationRun = kind.Run[MigrationPlan]

func (k Migration) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.MigrateArgs, MigrationPlan]{
		Place: k.place,
		Plan:  k.planAnywhere,
		Explain: func(ctx context.Context, d *command.Description, plan MigrationPlan) error {
			plan.Explain(ctx, d)
			return nil
		},
		Work:      k.Work,
		Judge:     func(ctx context.Context, r *migrationRun) error { return k.Judge(ctx, r.Attempt, r.Plan) },
		Unplanned: func(args api.MigrateArgs) MigrationPlan { return MigrationPlan{MigrateArgs: args} },
		Result:    func(_ context.Context, r *migrationRun) any { return r.Plan.Result() },
	})
}

// Protocol has the steps in which a live and a cold migration differ.
type Protocol struct {
	Start  func(context.Context, command.Command, MigrationPlan) error
	Status func(context.Context, command.Command, MigrationPlan) command.Status
	// Conclude takes the last steps once the job has ended with the given report.
	Conclude func(context.Context, *kind.Attempt, MigrationPlan, job.Report) Conclusion
}

// Protocol returns the steps for a plan.
func (k Migration) Protocol(plan MigrationPlan) Protocol {
	if plan.Offline {
		return Protocol{Start: k.startOffline, Status: k.jobStatus, Conclude: k.concludeOffline}
	}
	return Protocol{Start: k.startLive, Status: k.liveStatus, Conclude: k.concludeLive}
}

// Work returns the work of a command that consists only of a migration.
func (k Migration) Work(plan MigrationPlan) kind.Work[MigrationPlan] {
	protocol := k.Protocol(plan)
	return kind.Work[MigrationPlan]{
		Start: func(ctx context.Context, r *migrationRun) error { return protocol.Start(ctx, r.Command, r.Plan) },
		Status: func(ctx context.Context, r *migrationRun) (command.Status, error) {
			return protocol.Status(ctx, r.Command, r.Plan), nil
		},
		WhileRunning: func(ctx context.Context, r *migrationRun) error { return k.Converge(ctx, r.Command, r.Plan) },
		Finish: func(ctx context.Context, r *migrationRun) error {
			report, err := jobrun.Result(ctx, k.Jobs, r.Key)
			if err != nil {
				return err
			}
			return protocol.Conclude(ctx, r.Attempt, r.Plan, report).Adopt(r.Attempt)
		},
		Cancel: func(ctx context.Context, r *migrationRun) error { return k.BeginAbort(ctx, r.Command, r.Plan) },
	}
}

// Conclusion keeps the outcome of a migration together with its notes, so that a caller that also copies disks can overrule both.
type Conclusion struct {
	// Outcome is what kind.Work.Finish returns.
	Outcome error
	Notes   []string
	// Result is that of a success, if more is known than the plan says.
	Result *api.MoveResult
}

// Is reports whether the conclusion has the given outcome.
func (c Conclusion) Is(outcome command.Outcome) bool { return kind.OutcomeOf(c.Outcome) == outcome }

// Adopt makes the conclusion that of an attempt, and returns the outcome.
func (c Conclusion) Adopt(r *kind.Attempt) error {
	for _, note := range c.Notes {
		r.Note("%s", api.OneLine(note))
	}
	if c.Result != nil {
		r.SetResult(*c.Result)
	}
	return c.Outcome
}

func (k Migration) startLive(ctx context.Context, cmd command.Command, plan MigrationPlan) error {
	k.announce(ctx, plan)
	if err := k.sendStateAhead(ctx, cmd, plan); err != nil {
		return err
	}
	if err := k.PausedGuests().ActivatePaused(ctx, plan.UUID); err != nil {
		return err
	}

	if len(plan.Options) == 0 { // otherwise the caller supplies the guest's XML
		options, err := k.correctedXMLOptions(ctx, plan)
		if err != nil {
			return err
		}
		plan.Options = options
	}

	if err := k.setFirstDowntime(ctx, plan); err != nil {
		return err
	}
	return k.startJob(ctx, cmd, plan, liveCommandLine(plan))
}

// liveCommandLine returns the virsh command of a live migration. The UUID identifies the guest unambiguously.
func liveCommandLine(plan MigrationPlan) []string {
	argv := []string{"virsh", "-c", "qemu:///system", "migrate", "--live"}
	if plan.Persistent {
		argv = append(argv, "--persistent")
	}
	if plan.UndefineSource {
		argv = append(argv, "--undefinesource")
	}

	// QEMU can throttle a guest later only if that is enabled now.
	argv = append(argv, "--auto-converge")
	if !plan.AutoConverge {
		argv = append(argv, "--auto-converge-initial", "1")
	}

	if plan.Bandwidth > 0 {
		argv = append(argv, "--bandwidth", strconv.FormatInt(plan.Bandwidth, 10))
	}
	return slices.Concat(argv, plan.Transport, []string{plan.UUID, plan.URI})
}

// startJob runs a virsh command in the command's job. It inserts the plan's further options before the last two
// arguments, which are the guest and the destination.
func (k Migration) startJob(ctx context.Context, cmd command.Command, plan MigrationPlan, argv []string) error {
	argv = slices.Insert(argv, len(argv)-2, plan.Options...)
	return jobrun.Start(ctx, k.Jobs, cmd.Key, fmt.Sprintf("migrate %s to %s", plan.Guest, plan.To), job.Steps("migrating", argv))
}

// jobStatus reports the job that runs virsh.
func (k Migration) jobStatus(ctx context.Context, cmd command.Command, _ MigrationPlan) command.Status {
	status, _ := kind.JobStatus(ctx, k.Jobs, cmd.Key)
	if status.State == command.Running {
		status.Progress.Phase = "migrating"
	}
	return status
}

// liveStatus is jobStatus with the progress that libvirt reports.
func (k Migration) liveStatus(ctx context.Context, cmd command.Command, plan MigrationPlan) command.Status {
	status := k.jobStatus(ctx, cmd, plan)
	if status.State != command.Running {
		return status
	}

	// libvirt does not respond during a hook or a restart, but the migration continues.
	stats, err := k.Virt.JobStats(ctx, plan.UUID)
	if err == nil && stats.Active {
		status.Progress = liveProgress(status.Progress, stats)
	}
	return status
}

// liveProgress adds libvirt's statistics to the progress of the job. Only the first pass over the memory has a total.
func liveProgress(progress model.Progress, stats rpc.Job) model.Progress {
	if stats.Iteration > 1 {
		phase := fmt.Sprintf("migrating, pass %d, %s of changed memory to send", stats.Iteration, api.FormatSize(stats.Remaining))
		progress = model.Progress{Phase: phase}
	} else {
		// The bytes sent say little: they exclude empty pages, and include those that are sent again.
		progress.Done = max(0, stats.Total-stats.Remaining)
		progress.Total = stats.Total
	}
	progress.Speed = stats.Speed

	if stats.Throttle > 1 {
		progress.Phase += fmt.Sprintf(", throttled by %d%%", stats.Throttle)
	}
	return progress
}

// concludeLive lets the guest's location decide, unless the guest has arrived and already left again.
func (k Migration) concludeLive(ctx context.Context, r *kind.Attempt, plan MigrationPlan, report job.Report) Conclusion {
	_ = os.RemoveAll(k.xmlDir(plan)) // the next migration overwrites what remains

	if k.stayedAfterAbort(ctx, r.Command, plan) {
		location := fmt.Sprintf("%s is still on %s, and %s does not respond", plan.Guest, plan.From, plan.To)
		return k.concludeNotArrived(ctx, r, plan, report, location)
	}

	judged := Conclusion{Outcome: k.JudgeLive(ctx, plan)}
	switch {
	case judged.Is(command.Done):
		return k.concludeArrived(ctx, r.Command, plan, judged)
	case judged.Is(command.NotDone):
		return k.concludeNotArrived(ctx, r, plan, report, judged.Outcome.Error())
	case api.KindOf(judged.Outcome) == api.KindUnknown: // no host has been asked
		return judged
	}

	isExpected := k.isCleaningUp(ctx, r.Command)
	if k.sourceIsStale(plan) {
		failure := jobrun.FailureReason(k.Jobs, r.Command, report, r.Status.StartErr)
		return Conclusion{Outcome: k.judgeStaleSource(ctx, plan, failure)}
	}
	if isExpected {
		return Conclusion{Outcome: kind.Waiting("%s", judged.Outcome.Error())}
	}
	return judged
}

// concludeArrived takes the last steps of a live migration that has succeeded.
func (k Migration) concludeArrived(ctx context.Context, cmd command.Command, plan MigrationPlan, arrival Conclusion) Conclusion {
	k.endClaim(ctx, plan)
	plan.issueWarnings(ctx)
	if len(plan.State) > 0 {
		arrival.Notes = k.replacedStateNotes(ctx, cmd, plan)
	}
	rules.ConcludeMigration(ctx, k.Deps, plan.UUID, plan.To, plan.With)
	return k.withTimes(ctx, cmd, plan, arrival)
}

// concludeNotArrived ends a live migration whose guest is not on the destination. location says where it is.
func (k Migration) concludeNotArrived(
	ctx context.Context, r *kind.Attempt, plan MigrationPlan, report job.Report, location string,
) Conclusion {
	if report.OK() { // virsh reported success; later events are not a failure
		return Conclusion{Outcome: kind.Done("%s was migrated to %s, but is no longer running there", plan.Guest, plan.To)}
	}
	why := jobrun.FailureReason(k.Jobs, r.Command, report, r.Status.StartErr)
	if aborted := k.loadConvergence(r.Command).Aborted; aborted != "" {
		why = api.Textf("the migration was aborted because %s", aborted)
	}

	k.endClaim(ctx, plan)
	failure := Conclusion{Outcome: kind.Failed("%s: %s", location, why)}
	if !plan.KeepDefinition {
		failure.Notes = k.WithdrawStateSentAhead(ctx, r.Command, plan)
	}
	return failure
}

// Judge determines the outcome while the source is unavailable. Without a plan, the guest is identified by name.
func (k Migration) Judge(ctx context.Context, r *kind.Attempt, plan MigrationPlan) error {
	if plan.To == "" {
		return kind.NeverAcknowledged(r.Command, "where guest "+plan.Guest+" runs")
	}
	if !r.IsPlanned {
		plan.From = r.Executor
	}
	if plan.Offline {
		return k.judgeOffline(ctx, r, plan)
	}
	return k.JudgeLive(ctx, plan)
}

// Result returns the typed result of a migration whose times are unknown.
func (p MigrationPlan) Result() api.MoveResult { return api.MoveResult{Guest: p.Guest, Host: p.To} }
