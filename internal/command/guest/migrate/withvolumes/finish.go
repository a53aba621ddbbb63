package withvolumes

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/guest/migrate"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// finish ends the command, and removes its workspace last.
func (k Mover) finish(ctx context.Context, r *moveRun) error {
	ended, err := k.commitOrRollBack(ctx, r.Attempt, r.Plan)
	if err != nil {
		return err
	}
	outcome := ended.Adopt(r.Attempt)
	if ended.Is(command.NotYet) {
		return outcome
	}

	if err := r.Release(ctx); err != nil { // a repetition needs the checkpoint
		return err
	}
	if err := os.RemoveAll(string(k.workspace(r.Command))); err != nil {
		return err
	}
	return outcome
}

// conclusion is how an attempt ends. A later step of the attempt can replace it, together with its notes.
type conclusion = migrate.Conclusion

// commitOrRollBack decides which set of disks is the guest's, and disposes of the other.
func (k Mover) commitOrRollBack(ctx context.Context, r *kind.Attempt, plan Plan) (conclusion, error) {
	cmd := r.Command
	report, err := jobrun.Result(ctx, k.Jobs, cmd.Key)
	if err != nil {
		return conclusion{}, err
	}
	progress, _ := k.workspace(cmd).load()
	why := jobrun.FailureReason(k.Jobs, cmd, report, r.Status.StartErr)
	progress.Failure = cmp.Or(progress.Failure, why.Message)
	why.Message = progress.Failure // only the remedies that it shows are kept

	// An open outcome is returned last: if the destination is gone for good, the command must still be able to give up.
	ended := conclusion{Outcome: kind.Failed("cannot migrate %s to %s: %s", plan.Guest, plan.To, why)}
	if mayHaveMigrated(report) {
		ended = k.concludeMigration(ctx, r, plan, report)
	}

	// If the job of a live migration has failed, the guest may have reached the destination by other means, with its old disks.
	arrived := ended.Is(command.Done)
	arrivalIsProof := report.OK() || plan.Offline || len(plan.disks()) == 0
	if arrived && arrivalIsProof {
		return k.commit(ctx, cmd, plan, ended)
	}

	there, err := callUsage.Do(ctx, k.peers(), plan.To, plan.request(cmd))
	if err != nil {
		return k.retryOrGiveUp(ctx, cmd, plan, report, progress, err)
	}
	if arrived {
		if there.Running || there.Defined {
			return k.commit(ctx, cmd, plan, ended)
		}
		failure := kind.Failed("the migration of %s was interrupted, and it is running on %s without the copies", plan.Guest, plan.To)
		ended = conclusion{Outcome: failure}
	}

	if ended.Is(command.NotDone) {
		ended, err = k.rollBack(ctx, cmd, plan, ended, there)
		if err != nil {
			return k.retryOrGiveUp(ctx, cmd, plan, report, progress, err)
		}
	}

	if report.OK() {
		return ended, nil
	}
	// A repetition needs the reason of the failure, and must wait for the destination anew.
	progress.Silent = time.Time{}
	return ended, k.workspace(cmd).save(progress)
}

// mayHaveMigrated reports whether virsh has run, or may have.
func mayHaveMigrated(report job.Report) bool {
	return report.OK() || jobrun.MayHaveWritten(report)
}

// retryOrGiveUp handles an error, cause, of the query of the destination or of the rollback. Usually it returns that
// error, so that Finish is repeated. But a guest that libvirt has left on this host need not wait for a destination that
// may never return: it gets its sources back, and the copies are left behind.
func (k Mover) retryOrGiveUp(
	ctx context.Context, cmd command.Command, plan Plan, report job.Report, progress checkpoint, cause error,
) (conclusion, error) {
	failedForGood := progress.recordAttempt(ctx, cause, k.Now())
	if failedForGood && k.neverLeft(plan, report) {
		remains := append([]string{"the guest keeps its disks on " + plan.From}, plan.leftovers()...)
		failure := kind.Failed("cannot migrate %s to %s: %s; %s (%v)",
			plan.Guest, plan.To, progress.Failure, strings.Join(remains, "; "), cause)
		return conclusion{Outcome: failure}, k.unmarkLeaving(ctx, cmd, plan)
	}

	if err := k.workspace(cmd).save(progress); err != nil {
		return conclusion{}, err
	}
	return conclusion{}, cause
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
	return plan.Paused || guest.State == guestdisk.StateRunning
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

// concludeMigration completes the migration itself. A stopped guest leaves this host only if its copies are still current.
func (k Mover) concludeMigration(ctx context.Context, r *kind.Attempt, plan Plan, report job.Report) conclusion {
	_, _, findErr := k.Local().Find(plan.Guest)
	hasLeft := inventory.IsGone(findErr)
	if plan.Offline && !hasLeft {
		err := k.checkSources(ctx, r.Command, plan)
		if kind.IsTransient(ctx, err) { // even after a cancellation, because virsh may have defined the guest on the destination
			return conclusion{Outcome: err}
		}
		if err != nil {
			return conclusion{Outcome: kind.Failed("cannot migrate %s to %s: %v", plan.Guest, plan.To, err)}
		}
	}

	// The destination's definition is the evidence that the guest may have written the copies, so only discardCopies may
	// remove it. A cold migration without copies of disks withdraws its definition itself.
	plan.KeepDefinition = !plan.Offline || len(plan.disks()) > 0
	return k.protocol(plan).Conclude(ctx, r, plan.MigrationPlan, report)
}

// Judge determines the outcome while the source is unavailable. Only the source can complete a migration whose guest has arrived.
func (k Mover) Judge(ctx context.Context, r *kind.Attempt, plan Plan) error {
	there, err := k.askUsage(ctx, r.Command, plan)
	if err != nil {
		return err
	}
	if there.Defined || there.Running {
		return kind.Undecided("guest %s has reached %s, but its copies there remain marked as incomplete until %s finishes the command; "+
			"wait for that host, or check the guest and run 'virtlvm command resolve ID'", plan.Guest, plan.To, plan.From)
	}

	// The guest does not use the copies, so the command is judged as a plain migration.
	judged := conclusion{Outcome: k.migration().Judge(ctx, r, plan.MigrationPlan)}
	if judged.Is(command.NotDone) {
		judged.Notes = plan.leftovers()
	}
	return judged.Adopt(r)
}

// askUsage asks the destination, which may be this host, what the guest has done with the copies.
func (k Mover) askUsage(ctx context.Context, cmd command.Command, plan Plan) (usage, error) {
	if plan.To == k.Host {
		here := &receiver{Deps: k.Deps}
		return here.usage(ctx, plan.request(cmd))
	}
	return callUsage.Do(ctx, k.peers(), plan.To, plan.request(cmd))
}
