package migrate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/inventory"
)

// A cold migration moves the definition of a stopped guest, its NVRAM and TPM state, and the locks that a host has
// retained for it. The disks stay where they are.
//
// Steps:
//
//  1. Start runs 'virsh migrate --offline' in a job, which copies the definition. With --undefine-source, virsh also
//     undefines the source, unless the plan is Stateful: it would delete the TPM state.
//  2. If the plan is Stateful, Conclude sends the state, which the destination stores and verifies.
//  3. If the plan is Stateful and has --undefine-source, Conclude undefines the source, provided that the guest was not
//     started or redefined there. It sends any state that has changed since step 2, and only then deletes the source's copy.
//  4. Conclude makes the destination's copy of the guest the current one. A failure is only a warning.
//  5. Conclude transfers the locks. A lock that cannot be transferred is only mentioned in the result.
//
// Commit point: the removal of the source's definition, in step 1 or 3. Until then the source keeps the guest with all
// its state, and a failure in step 2 or 3 withdraws a definition that step 1 has created. If the state cannot be sent
// afterwards, the command fails and names the source's state files, which remain. Without --undefine-source, the source
// gives nothing up, and the command has succeeded once the destination has the definition and the state.
//
// After a crash: the job outlives the daemon. The source calls Conclude again when its daemon or host returns, and steps 2
// to 5 can be repeated: the destination keeps a receipt, so it never overwrites state that the guest has changed there.
// If virsh did not report success, definitionHasMoved decides between those steps and a failure, which leaves the guest
// on the source. While the source host is down, an origin on another host calls judgeOffline, which changes nothing.

func (k Migration) startOffline(ctx context.Context, cmd command.Command, plan MigrationPlan) error {
	if err := k.checkStateIsPlanned(plan); err != nil {
		return err
	}
	k.Registry.MovingState(plan.UUID)
	return k.startJob(ctx, cmd, plan, offlineCommandLine(plan))
}

// offlineCommandLine returns the virsh command that copies the definition; see virsh(1).
func offlineCommandLine(plan MigrationPlan) []string {
	argv := []string{"virsh", "-c", "qemu:///system", "migrate", "--offline", "--persistent"}
	if plan.UndefineSource && !plan.Stateful {
		argv = append(argv, "--undefinesource")
	}
	return append(argv, plan.UUID, plan.URI)
}

// concludeOffline checks the definitions on both hosts unless virsh reported success, then moves the state and the locks.
func (k Migration) concludeOffline(ctx context.Context, r *kind.Attempt, plan MigrationPlan, report job.Report) Conclusion {
	if !report.OK() {
		moved, err := k.definitionHasMoved(ctx, plan)
		if err != nil {
			return Conclusion{Outcome: err}
		}
		if !moved {
			why := jobrun.FailureReason(k.Jobs, r.Command, report, r.Status.StartErr)
			return Conclusion{Outcome: kind.Failed("cannot migrate %s to %s: %s", plan.Guest, plan.To, why)}
		}
	}

	notes, err := k.moveState(ctx, r.Command, plan)
	if r.Retries(ctx, err) { // a cancellation is too late now, and only ends the wait for a destination that does not respond
		return Conclusion{Outcome: err}
	}
	if err != nil {
		if !plan.KeepDefinition {
			notes = append(notes, k.withdraw(ctx, r.Command, plan)...)
		}
		return Conclusion{Outcome: kind.Failed("cannot migrate %s to %s: %v", plan.Guest, plan.To, err), Notes: notes}
	}

	// The copies are equal now, so this matters only for later edits.
	claimErr := k.Editor().HandOver(ctx, definition.Guest{Name: plan.Guest, UUID: plan.UUID}, plan.To)
	tolerate.Warn(ctx, "make "+plan.To+" the host of guest "+plan.Guest, claimErr)

	return k.transferLocks(ctx, r.Command, plan, notes)
}

// definitionHasMoved reports whether the definition has certainly moved although virsh did not report success.
func (k Migration) definitionHasMoved(ctx context.Context, plan MigrationPlan) (bool, error) {
	there, err := api.CallGuest.Do(ctx, k.Peers, plan.To, api.GuestQuery{UUID: plan.UUID})
	if err != nil {
		return false, err
	}
	if plan.Stateful { // virsh never undefines the guest here, so the only evidence is a definition that is new there
		return there.Defined && !plan.Defined, nil
	}

	definitions, err := k.Definitions()
	if err != nil {
		return false, refuse.Undetermined("cannot read the guest definitions on %s: %v", k.Host, err)
	}
	for _, dom := range definitions {
		if dom.UUID == plan.UUID {
			return false, nil // the guest can start here as before, whatever is there
		}
	}
	return there.Defined, nil
}

// transferLocks hands the guest's retained locks to the destination and concludes the migration, with the given notes.
func (k Migration) transferLocks(ctx context.Context, cmd command.Command, plan MigrationPlan, notes []string) Conclusion {
	var transferred []string
	for _, volume := range plan.Volumes {
		lock, err := k.Locks.Show(ctx, volume)
		if err != nil {
			return Conclusion{Outcome: err}
		}
		if lock.Known == api.KnownUnknown || lock.Converting {
			return Conclusion{Outcome: kind.Undecided("cannot determine which host holds %s: %s", volume, lock.Problem)}
		}

		others := holdersExcept(lock, plan.To)
		if len(others) == 0 {
			if isHeld(lock) { // by the destination, since before a crash
				transferred = append(transferred, volume)
			}
			continue
		}

		err = k.Locking().TransferLock(ctx, cmd, volume, plan.To)
		if api.KindOf(err) == api.KindUnknown {
			return Conclusion{Outcome: err}
		}
		if err != nil {
			notes = append(notes, fmt.Sprintf("the lock of %s remains on %s: %v", volume, strings.Join(others, ", "), err))
			continue
		}
		transferred = append(transferred, volume)
	}

	text := fmt.Sprintf("guest %s is defined on %s", plan.Guest, plan.To)
	if plan.UndefineSource {
		text += ", and no longer on " + plan.From
	}
	if len(transferred) > 0 {
		notes = slices.Insert(notes, 0, "the lock of "+strings.Join(transferred, ", ")+" was transferred")
	}
	return Conclusion{Outcome: kind.Done("%s", text), Notes: notes}
}

// holdersExcept lists the holders of a lock other than host.
func holdersExcept(lock api.Lock, host string) []string {
	var holders []string
	for _, holder := range lock.Hosts {
		if holder.Mode != string(model.ModeOff) && holder.Host != host {
			holders = append(holders, holder.Host)
		}
	}
	return holders
}

// isHeld reports whether any named host holds a lock.
func isHeld(lock api.Lock) bool { return len(holdersExcept(lock, "")) > 0 }

// judgeOffline accepts a definition on the destination as success only if there was none before.
func (k Migration) judgeOffline(ctx context.Context, r *kind.Attempt, plan MigrationPlan) error {
	if plan.To == k.Host {
		defined, err := k.isDefinedHere(plan)
		if err != nil {
			return err
		}
		return judgeWithoutSource(r, plan, defined)
	}

	there, err := api.CallGuest.Do(ctx, k.Peers, plan.To, plan.query())
	if err != nil {
		return kind.Undecided("cannot ask %s whether %s is defined there: %v", plan.To, plan.Guest, err)
	}
	return judgeWithoutSource(r, plan, there.Defined)
}

// isDefinedHere reports whether this host has the guest. If the plan has no UUID, the name suffices.
func (k Migration) isDefinedHere(plan MigrationPlan) (bool, error) {
	dom, _, err := k.Local().Find(plan.Guest)
	if inventory.IsGone(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return plan.UUID == "" || dom.UUID == plan.UUID, nil
}

// judgeWithoutSource judges a cold migration by whether the destination has a definition of the guest.
func judgeWithoutSource(r *kind.Attempt, plan MigrationPlan, definedThere bool) error {
	source := r.Executor
	mayBeOlder := plan.Defined || !r.IsPlanned

	switch {
	case !definedThere:
		return kind.Failed("cannot migrate %s to %s: %s is unavailable, and the guest is not defined on %s",
			plan.Guest, plan.To, source, plan.To)
	case mayBeOlder:
		return kind.Undecided("%s is unavailable; guest %s is defined on %s, but that definition may be an older one: "+
			"compare it with the one on %s, then run 'virtlvm command resolve ID'", source, plan.Guest, plan.To, source)
	case len(plan.State) > 0:
		return kind.Undecided("%s is down; guest %s is defined on %s, but its TPM or NVRAM state may not have arrived: "+
			"wait for %s, or check the state and run 'virtlvm command resolve ID'", source, plan.Guest, plan.To, source)
	}
	return kind.Done("guest %s is defined on %s; %s is unavailable, and its locks expire if it is down", plan.Guest, plan.To, source)
}
