package migrate

import (
	"context"
	"errors"
	"time"

	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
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
	// cleanupTime is how long the hosts usually take at most to remove what an aborted migration has left.
	cleanupTime = time.Minute
)

// BeginAbort makes the first attempt to end the job of a cancelled command. Converge makes the others.
func (k Migration) BeginAbort(ctx context.Context, cmd command.Command, plan MigrationPlan) error {
	return k.abort(ctx, cmd, plan, 0)
}

// Abort ends the job of a command that cannot succeed. It is repeated for as long as the job runs.
func (k Migration) Abort(ctx context.Context, cmd command.Command, plan MigrationPlan) error {
	waited, saveErr := k.timeSinceAbort(cmd)
	return errors.Join(saveErr, k.abort(ctx, cmd, plan, waited))
}

// timeSinceAbort returns the time since its first call for a command.
func (k Migration) timeSinceAbort(cmd command.Command) (time.Duration, error) {
	state := k.loadConvergence(cmd)
	if !state.AbortingSince.IsZero() {
		return k.Now().Sub(state.AbortingSince), nil
	}
	state.AbortingSince = k.Now()
	return 0, k.saveConvergence(cmd, state)
}

func (k Migration) wasAborted(cmd command.Command) bool {
	return cmd.Cancelled != "" || !k.loadConvergence(cmd).AbortingSince.IsZero()
}

// isCleaningUp reports whether an open outcome is to be expected for now. The command is then examined every second, instead of
// after pauses that double.
func (k Migration) isCleaningUp(ctx context.Context, cmd command.Command) bool {
	if !k.wasAborted(cmd) {
		return false
	}
	waited, err := k.timeSinceAbort(cmd)
	tolerate.Log(ctx, "record the abort of a migration", err)
	return err == nil && waited < cleanupTime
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

// stayedAfterAbort reports whether an aborted migration has failed although its destination is silent, without waiting for the locks
// to expire. The evidence is QEMU's: it has never sent the whole guest. It is false if that is unknown, or if the destination answers.
func (k Migration) stayedAfterAbort(ctx context.Context, cmd command.Command, plan MigrationPlan) bool {
	if !k.wasAborted(cmd) {
		return false
	}
	source, err := k.presenceHere(plan.query())
	if err != nil || !source.isSettled(plan) {
		return false
	}

	short, cancel := context.WithTimeout(ctx, destinationPatience)
	defer cancel()
	if _, err := k.presenceOn(short, plan.To, plan.query()); err == nil {
		return false
	}
	stayed, err := k.Engine.NeverSwitchedOver(ctx, plan.UUID)
	tolerate.Log(ctx, "read the status of an aborted migration", err) // JudgeLive then waits for the locks
	return stayed
}
