package withvolumes

import (
	"cmp"
	"context"
	"encoding/json"
	"os"
	"slices"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/libvirt/domain"
)

// Finish implements deps.Command.
func (k Mover) Finish(ctx context.Context, cmd command.Command, plan Plan, status command.Status) (command.Verdict, error) {
	verdict, err := k.settle(ctx, cmd, plan, status)
	if err != nil {
		return verdict, err
	}
	if verdict.Outcome == command.NotYet {
		return verdict, nil
	}

	verdict, err = k.Conclude(ctx, cmd.Key, verdict)
	if err != nil {
		return verdict, err
	}
	return verdict, os.RemoveAll(string(k.workspace(cmd)))
}

// settle decides which set of disks is the guest's, and disposes of the other.
func (k Mover) settle(ctx context.Context, cmd command.Command, plan Plan, status command.Status) (command.Verdict, error) {
	report, err := deps.JobResult(ctx, k.Jobs, cmd.Key)
	if err != nil {
		return command.Verdict{}, err
	}
	progress, _ := k.workspace(cmd).load()
	progress.Failure = cmp.Or(progress.Failure, deps.FailureReason(k.Jobs, cmd, report, status.Began))

	// An error of judge is returned last: if the destination is gone for good, the command must still be able to give up.
	verdict := deps.NotDone("cannot migrate %s to %s: %s", plan.Guest, plan.To, progress.Failure)
	var judgeErr error
	if mayHaveMigrated(report) {
		verdict, judgeErr = k.judge(ctx, cmd, plan, status)
	}

	// If the job of a live migration has failed, the guest may have reached the destination by other means, with its old disks.
	arrived := judgeErr == nil && verdict.Outcome == command.Done
	arrivalIsProof := report.OK() || plan.Offline || len(plan.disks()) == 0
	if arrived && arrivalIsProof {
		return k.commit(ctx, cmd, plan, verdict)
	}

	there, err := callUsage.Do(ctx, k.peers(), plan.To, plan.request(cmd))
	if err != nil {
		return k.retryOrGiveUp(ctx, cmd, plan, report, progress, verdict, err)
	}
	if arrived {
		if there.Running || there.Defined {
			return k.commit(ctx, cmd, plan, verdict)
		}
		verdict = deps.NotDone("the migration of %s was interrupted, and it is running on %s without the copies", plan.Guest, plan.To)
	}

	if judgeErr == nil && verdict.Outcome == command.NotDone {
		verdict, err = k.rollBack(ctx, cmd, plan, verdict, there)
		if err != nil {
			return k.retryOrGiveUp(ctx, cmd, plan, report, progress, verdict, err)
		}
	}

	if !report.OK() { // a repetition needs the reason of the failure, and must wait for the destination anew
		progress.Silent = time.Time{}
		if err := k.workspace(cmd).save(progress); err != nil {
			return verdict, err
		}
	}
	return verdict, judgeErr
}

// mayHaveMigrated reports whether virsh has run, or may have.
func mayHaveMigrated(report job.Report) bool {
	return report.OK() || deps.MayHaveWritten(report)
}

// retryOrGiveUp handles an error, cause, of the query of the destination or of the rollback. Usually it returns that
// error, so that Finish is repeated. But a guest that libvirt has left on this host need not wait for a destination that
// may never return: it gets its sources back, and the copies are left behind.
func (k Mover) retryOrGiveUp(
	ctx context.Context, cmd command.Command, plan Plan, report job.Report, progress checkpoint, verdict command.Verdict, cause error,
) (command.Verdict, error) {
	failedForGood := progress.recordAttempt(ctx, cause, k.Now())
	if failedForGood && k.neverLeft(plan, report) {
		verdict = deps.NotDone("cannot migrate %s to %s: %s; the guest keeps its disks on %s%s (%v)",
			plan.Guest, plan.To, progress.Failure, plan.From, plan.leftovers(), cause)
		return verdict, k.unmarkLeaving(ctx, cmd, plan)
	}

	if err := k.workspace(cmd).save(progress); err != nil {
		return verdict, err
	}
	return verdict, cause
}

// neverLeft reports whether this host can tell, without the destination, that the migration has failed.
func (k Mover) neverLeft(plan Plan, report job.Report) bool {
	if report.OK() {
		return false
	}
	if !mayHaveMigrated(report) {
		return true
	}

	// Once virsh has defined a stopped guest on the destination, no hook refuses its start from an incomplete file.
	isFile := func(img image) bool { return img.Copy.Volume == "" }
	if plan.Offline && slices.ContainsFunc(plan.disks(), isFile) {
		return false
	}
	return k.stayed(plan)
}

// stayed reports whether the guest is on this host in the state, and with the disks, that it had before. A guest that
// has left can be back with the copies by the time that this host finishes the command.
func (k Mover) stayed(plan Plan) bool {
	dom, _, err := k.Local().Find(plan.Guest)
	if err != nil || !k.usesSources(plan, dom) {
		return false
	}
	if plan.Offline {
		return true
	}

	guest, err := k.Local().Running(plan.Guest)
	if err != nil {
		return false
	}
	isLent := func(hold model.Hold) bool { return hold.Phase == model.PhaseLent }
	if slices.ContainsFunc(k.Engine.HoldsBy(plan.UUID), isLent) { // the handoff is undecided
		return false
	}
	return plan.Paused || guest.State == deps.StateRunning
}

// usesSources reports whether each disk that is copied is still the top image of one of a guest's disks.
func (k Mover) usesSources(plan Plan, dom *domain.Domain) bool {
	for _, img := range plan.disks() {
		isSource := func(disk domain.Disk) bool { return k.pathOf(disk.Source) == img.Layer.Path }
		if !slices.ContainsFunc(dom.Disks, isSource) {
			return false
		}
	}
	return true
}

// judge completes the migration itself. A stopped guest leaves this host only if its copies are still current.
func (k Mover) judge(ctx context.Context, cmd command.Command, plan Plan, status command.Status) (command.Verdict, error) {
	_, _, findErr := k.Local().Find(plan.Guest)
	hasLeft := deps.IsNotFound(findErr)
	if plan.Offline && !hasLeft {
		err := k.checkSources(ctx, cmd, plan)
		if deps.Retryable(ctx, err) {
			return command.Verdict{}, err
		}
		if err != nil {
			return deps.NotDone("cannot migrate %s to %s: %v", plan.Guest, plan.To, err), nil
		}
	}

	// The destination's definition is the evidence that the guest may have written the copies, so only discardCopies may
	// remove it. A cold migration without copies of disks withdraws its definition itself.
	plan.KeepDefinition = !plan.Offline || len(plan.disks()) > 0
	return k.migration().Finish(ctx, cmd, plan.MigrationPlan, status)
}

// Investigate implements deps.Command. Only the source can complete a migration whose guest has arrived.
func (k Mover) Investigate(ctx context.Context, cmd command.Command, plan Plan) (command.Verdict, error) {
	waitForSource := deps.NotYet("guest %s has reached %s, but its copies there remain marked as incomplete until %s finishes the command; "+
		"wait for that host, or check the guest and run 'virtlvm command resolve ID'", plan.Guest, plan.To, plan.From)
	there, err := k.askUsage(ctx, cmd, plan)
	if err != nil {
		return waitForSource, err
	}
	if there.Defined || there.Running {
		return waitForSource, nil
	}

	// The guest does not use the copies, so the command is judged as a plain migration.
	cmd.Plan, err = json.Marshal(plan.MigrationPlan)
	if err != nil {
		return command.Verdict{}, err
	}
	verdict, err := k.migration().Investigate(ctx, cmd)
	if verdict.Outcome == command.NotDone {
		verdict.Reason += plan.leftovers()
	}
	return verdict, err
}

// askUsage asks the destination, which may be this host, what the guest has done with the copies.
func (k Mover) askUsage(ctx context.Context, cmd command.Command, plan Plan) (usage, error) {
	if plan.To == k.Host {
		here := &receiver{Deps: k.Deps}
		return here.usage(ctx, plan.request(cmd))
	}
	return callUsage.Do(ctx, k.peers(), plan.To, plan.request(cmd))
}
