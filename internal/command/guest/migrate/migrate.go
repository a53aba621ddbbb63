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
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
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
//  4. While the job runs, Tend raises the allowed downtime, or aborts a migration that is cancelled or cannot complete.
//  5. Finish finds out where the guest is. After a failure, it withdraws the definition of step 2.
//
// Commit point: the switchover, which libvirt performs during the job. The command stores nothing about it. The evidence
// is the guest's location, together with the exit record of the job.
//
// After a crash: the job outlives the daemon, and the next daemon continues with steps 4 and 5. It does not repeat
// Start, so the command fails if the job had not been started. If the source host fails before the switchover, the guest
// stops with it; afterwards, the guest keeps running on the destination. An origin on another host finds out which by
// calling Investigate, and the source runs step 5 when it returns. Both hosts use the same disks, so nothing has to be
// undone on the storage, and the engine, not the command, completes the handoff of the locks.
type Migration struct{ deps.Deps }

// Place implements deps.Command.
func (k Migration) Place(ctx context.Context, args api.MigrateArgs) (string, error) {
	return k.HostOf(ctx, args.Guest)
}

// Start implements deps.Command.
func (k Migration) Start(ctx context.Context, cmd command.Command, plan MigrationPlan) error {
	if plan.Offline {
		return k.startOffline(ctx, cmd, plan)
	}
	return k.startLive(ctx, cmd, plan)
}

func (k Migration) startLive(ctx context.Context, cmd command.Command, plan MigrationPlan) error {
	k.announce(ctx, plan)
	if err := k.sendStateAhead(ctx, cmd, plan); err != nil {
		return err
	}
	if err := k.ActivatePaused(ctx, plan.UUID); err != nil {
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
	return deps.StartJob(ctx, k.Jobs, cmd.Key, fmt.Sprintf("migrate %s to %s", plan.Guest, plan.To), job.Steps("migrating", argv))
}

// Status implements deps.Command.
func (k Migration) Status(ctx context.Context, cmd command.Command, plan MigrationPlan) (command.Status, error) {
	status, _ := deps.JobStatus(ctx, k.Jobs, cmd.Key)
	if status.Where != command.Running {
		return status, nil
	}

	status.Progress.Phase = "migrating"
	if plan.Offline {
		return status, nil
	}

	// libvirt does not respond during a hook or a restart, but the migration continues.
	stats, err := k.Virt.JobStats(ctx, plan.UUID)
	if err == nil && stats.Active {
		status.Progress = liveProgress(status.Progress, stats)
	}
	return status, nil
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

// Finish implements deps.Command.
func (k Migration) Finish(ctx context.Context, cmd command.Command, plan MigrationPlan, status command.Status) (command.Verdict, error) {
	report, err := deps.JobResult(ctx, k.Jobs, cmd.Key)
	if err != nil {
		return command.Verdict{}, err
	}
	if plan.Offline {
		return k.finishOffline(ctx, cmd, plan, report, status.Began)
	}
	return k.finishLive(ctx, cmd, plan, report, status.Began)
}

// finishLive lets the guest's location decide, unless the guest has arrived and already left again. startErr is the
// error of Start, if it is known.
func (k Migration) finishLive(
	ctx context.Context, cmd command.Command, plan MigrationPlan, report job.Report, startErr error,
) (command.Verdict, error) {
	_ = os.RemoveAll(k.xmlDir(plan)) // the next migration overwrites what remains

	verdict, err := k.judgeLive(ctx, cmd, plan)
	if err != nil {
		return verdict, err
	}

	if verdict.Outcome == command.NotYet && k.sourceIsStale(plan) {
		return k.judgeStaleSource(ctx, plan, deps.FailureReason(k.Jobs, cmd, report, startErr)), nil
	}
	if verdict.Outcome == command.NotDone {
		if report.OK() { // virsh reported success; later events are not a failure
			return deps.Done("%s was migrated to %s, but is no longer running there", plan.Guest, plan.To), nil
		}
		why := deps.FailureReason(k.Jobs, cmd, report, startErr)
		if aborted := k.loadConvergence(cmd).Aborted; aborted != "" {
			why = "the migration was aborted because " + aborted
		}
		verdict.Reason += ": " + why
	}

	if verdict.Outcome != command.NotYet {
		k.endClaim(ctx, plan)
	}
	verdict.Reason += k.concludeLiveState(ctx, cmd, plan, verdict.Outcome)
	if verdict.Outcome == command.Done {
		rules.ConcludeMigration(ctx, k.Deps, plan.UUID, plan.To, plan.With)
		return k.withTimes(ctx, cmd, plan, verdict)
	}
	return verdict, nil
}

func (k Migration) judgeLive(ctx context.Context, cmd command.Command, plan MigrationPlan) (command.Verdict, error) {
	if verdict, isKnown := k.judgeAborted(ctx, cmd, plan); isKnown {
		return verdict, nil
	}
	verdict, err := k.Judge(ctx, plan)
	if err == nil && verdict.Outcome == command.NotYet {
		verdict.Running = k.isCleaningUp(ctx, cmd)
	}
	return verdict, err
}

// Investigate implements deps.Command. Without a plan, the guest is identified by name.
func (k Migration) Investigate(ctx context.Context, cmd command.Command) (command.Verdict, error) {
	plan := MigrationPlan{From: cmd.Executor}
	if err := deps.DecodePlanOrArgs(cmd, &plan, &plan.MigrateArgs); err != nil {
		return command.Verdict{}, err
	}
	if plan.Offline {
		return k.investigateOffline(ctx, cmd, plan)
	}
	return k.Judge(ctx, plan)
}

// Result implements deps.Command.
func (Migration) Result(_ context.Context, _ command.Command, plan MigrationPlan) any {
	return api.MoveResult{Guest: plan.Guest, Host: plan.To}
}
