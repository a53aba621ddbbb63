package migrate

import (
	"context"
	"errors"
	"time"

	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/migration"
)

// The engine aborts the migration. virsh is stopped as well, because it would wait for a silent destination; its closed connection
// makes the destination discard what it has received. While libvirt has a job, virsh first gets time to conclude it.
const (
	// preparePatience applies until the transfer begins. The job ends when virsh does.
	preparePatience = 5 * time.Second
	// switchoverPatience applies afterwards. Without virsh, a switchover is left for the handoff to settle.
	switchoverPatience = 30 * time.Second
	// destinationPatience is how long the result of an aborted migration waits for an answer of the destination.
	destinationPatience = 5 * time.Second
)

// Cancel implements deps.Command.
func (k Migration) Cancel(ctx context.Context, cmd command.Command) error {
	var plan MigrationPlan
	if err := deps.DecodeKnownPlan(cmd, &plan); err != nil {
		return err
	}
	return k.BeginAbort(ctx, cmd, plan)
}

// BeginAbort makes the first attempt to end the job of a cancelled command. Converge makes the others.
func (k Migration) BeginAbort(ctx context.Context, cmd command.Command, plan MigrationPlan) error {
	return k.abort(ctx, cmd, plan, 0)
}

// Abort ends the job of a command that cannot succeed. It is repeated for as long as the job runs.
func (k Migration) Abort(ctx context.Context, cmd command.Command, plan MigrationPlan) error {
	state := k.loadConvergence(cmd)
	var saveErr error
	if state.AbortingSince.IsZero() {
		state.AbortingSince = k.Now()
		saveErr = k.saveConvergence(cmd, state)
	}
	return errors.Join(saveErr, k.abort(ctx, cmd, plan, k.Now().Sub(state.AbortingSince)))
}

// abort makes one attempt. waited is the time since the first.
func (k Migration) abort(ctx context.Context, cmd command.Command, plan MigrationPlan, waited time.Duration) error {
	if plan.Offline || plan.UUID == "" { // the plan may have been lost
		return k.Jobs.Stop(ctx, cmd.Key)
	}

	// A failure is that of one attempt, and must not keep virsh from being stopped.
	tolerate.Log(ctx, "abort the migration of guest "+plan.Guest, k.Engine.AbortMigration(ctx, plan.UUID))
	stage, err := k.Engine.MigrationStage(plan.UUID)
	tolerate.Log(ctx, "determine the stage of a migration", err) // it then counts as switched over

	patience := switchoverPatience
	switch stage {
	case migration.NotMigrating:
		patience = 0
	case migration.Preparing:
		patience = preparePatience
	case migration.Sending, migration.SwitchedOver:
	}
	if waited < patience {
		return nil
	}
	return k.Jobs.Stop(ctx, cmd.Key)
}

// judgeAborted concludes an aborted migration whose destination is silent, without waiting for its locks to expire. The evidence
// is QEMU's: it has never sent the whole guest. The result is false if that is unknown, or if the destination answers.
func (k Migration) judgeAborted(ctx context.Context, cmd command.Command, plan MigrationPlan) (command.Verdict, bool) {
	wasAborted := cmd.Cancelled != "" || !k.loadConvergence(cmd).AbortingSince.IsZero()
	if !wasAborted {
		return command.Verdict{}, false
	}
	source, err := k.presenceHere(plan.query())
	if err != nil || !source.isSettled(plan) {
		return command.Verdict{}, false
	}

	short, cancel := context.WithTimeout(ctx, destinationPatience)
	defer cancel()
	if _, err := k.presenceOn(short, plan.To, plan.query()); err == nil {
		return command.Verdict{}, false
	}
	stayed, err := k.Engine.NeverSwitchedOver(ctx, plan.UUID)
	tolerate.Log(ctx, "read the status of an aborted migration", err) // Judge then waits for the locks
	return deps.NotDone("%s is still on %s, and %s does not respond", plan.Guest, plan.From, plan.To), stayed
}
