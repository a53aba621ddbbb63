package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/config"
	"virtlvm/internal/engine/migration"
	"virtlvm/internal/libvirt/rpc"
)

// A busy guest first gets a longer downtime. QEMU can throttle only if that was enabled at the start, and tightens the
// throttle at every second pass. It therefore begins at 1%, so that the guest feels it only after the last downtime step.
const (
	initialDowntime = 300 * time.Millisecond // QEMU's default
	// encryptedDowntime takes its place with TLS, where the pause exceeds QEMU's estimate by more than in clear text.
	encryptedDowntime = 200 * time.Millisecond
	downtimeSteps     = 3  // from initialDowntime to the limit
	fullThrottle      = 99 // percent
)

// A migration is aborted when it reaches one of these limits, or migration.SilenceLimit.
const (
	throttledPasses = 5  // passes without progress at full throttle
	stalledPasses   = 40 // passes without progress in a row
)

// convergence follows the progress of one migration. It is kept in a file, so that a restarted daemon continues.
type convergence struct {
	migration.Flow
	Version   int           `json:"version"`
	Pass      int64         `json:"pass"`              // QEMU's iteration at the latest pass that was evaluated
	PassEnd   int64         `json:"pass_end"`          // the bytes that will have been processed when that pass ends
	Passes    int           `json:"passes"`            // how many were evaluated
	Best      time.Duration `json:"best"`              // the lowest expected downtime
	Stalled   int           `json:"stalled"`           // passes since Best last improved
	Throttled int           `json:"throttled"`         // those of them at full throttle
	Step      int           `json:"step"`              // how often the allowed downtime was raised
	Throttle  int64         `json:"throttle"`          // the highest so far, in percent
	Aborted   string        `json:"aborted,omitempty"` // why the migration must be stopped
	// AbortingSince is when Abort was first called, for whatever reason.
	AbortingSince time.Time `json:"aborting_since,omitzero"`
}

// observe adds the statistics of a running migration. limit is the longest downtime that the guest may get.
func (c *convergence) observe(stats rpc.Job, limit time.Duration) {
	c.observeTransfer(stats)
	c.Throttle = max(c.Throttle, stats.Throttle)

	// QEMU also iterates in the middle of a pass, so a pass ends only once as much was processed as remained at its start.
	hasIterated := stats.Iteration > max(c.Pass, 1) // the first pass sends all memory, and does not count
	isNewPass := hasIterated && processed(stats) >= c.PassEnd
	if isNewPass && stats.Downtime != rpc.UnknownDowntime {
		c.observePass(stats, limit)
	}
}

// processed returns the bytes that a migration has sent or found empty.
func processed(stats rpc.Job) int64 { return stats.Done + stats.Empty }

// observeTransfer aborts a migration whose data has stopped flowing.
func (c *convergence) observeTransfer(stats rpc.Job) {
	if c.Silence(stats.Done, stats.Elapsed) >= migration.SilenceLimit {
		c.Aborted = fmt.Sprintf("no data was transferred for %s; check the network and the destination", config.Short(migration.SilenceLimit))
	}
}

// observePass evaluates a new pass. One without progress takes the next downtime step, and too many abort the migration.
func (c *convergence) observePass(stats rpc.Job, limit time.Duration) {
	isFirst := c.Pass == 0
	c.Pass = stats.Iteration
	c.PassEnd = processed(stats) + stats.Remaining
	c.Passes++

	hasImproved := stats.Downtime < c.Best/20*19 // by more than 5%
	if isFirst || hasImproved {
		c.Best = stats.Downtime
		c.Stalled = 0
		c.Throttled = 0
		return
	}

	c.Stalled++
	c.Step = min(c.Step+1, downtimeSteps)
	if stats.Throttle >= fullThrottle {
		c.Throttled++
	}
	if c.Throttled >= throttledPasses || c.Stalled >= stalledPasses {
		c.Aborted = fmt.Sprintf("the guest changes memory too fast: after %d passes and %d%% throttling it needs a pause of about %s, "+
			"but the limit is %s; raise --max-downtime or the bandwidth", c.Passes, c.Throttle, stats.Downtime, limit)
	}
}

// downtime returns the pause that the guest is allowed now. Each step is twice as large as the one before.
func (c *convergence) downtime(limit time.Duration) time.Duration {
	// The steps have 1, 2, 4, ... parts of the way to the limit.
	const allParts = 1<<downtimeSteps - 1
	partsTaken := time.Duration(1<<c.Step - 1)
	return min(limit, initialDowntime+(limit-initialDowntime)*partsTaken/allParts)
}

// maxDowntime returns the limit of the command, or else the configured one.
func (k Migration) maxDowntime(plan MigrationPlan) time.Duration {
	return cmp.Or(time.Duration(plan.MaxDowntime)*time.Millisecond, k.MigrationSettings().MaxDowntime)
}

// setFirstDowntime sets the pause that a guest is allowed before the first step, unless that is QEMU's default.
func (k Migration) setFirstDowntime(ctx context.Context, plan MigrationPlan) error {
	limit := k.maxDowntime(plan)
	if slices.Contains(plan.Transport, "--tls") && limit >= initialDowntime {
		err := k.Virt.SetMaxDowntime(ctx, plan.UUID, encryptedDowntime)
		tolerate.Log(ctx, "shorten the pause of a migration", err) // QEMU's default is within the limit too
		return nil
	}
	if limit < initialDowntime {
		return k.Virt.SetMaxDowntime(ctx, plan.UUID, limit)
	}
	return nil
}

func (k Migration) convergenceFile(cmd command.Command) jsondoc.File[convergence] {
	return jsondoc.File[convergence]{
		Path: jobrun.File(k.Dirs.State, cmd.Key, "convergence.json"), Version: model.FileConvergence.Version, Volatile: true,
	}
}

func (k Migration) loadConvergence(cmd command.Command) convergence {
	state, _, _ := k.convergenceFile(cmd).Read() //nolint:errcheck // without it, the steps begin again
	state.Version = model.FileConvergence.Version
	return state
}

func (k Migration) saveConvergence(cmd command.Command, state convergence) error {
	return k.convergenceFile(cmd).Write(state)
}

// Converge raises the downtime of a running migration that has stalled, and aborts one that is cancelled or cannot complete.
func (k Migration) Converge(ctx context.Context, cmd command.Command, plan MigrationPlan) error {
	if plan.Offline {
		return nil
	}
	state := k.loadConvergence(cmd)
	if cmd.Cancelled != "" || state.Aborted != "" {
		return k.Abort(ctx, cmd, plan)
	}

	stats, statsErr := k.Virt.JobStats(ctx, plan.UUID) // libvirt does not respond during a hook either
	if errors.Is(statsErr, context.DeadlineExceeded) {
		k.Engine.UnblockMigration(ctx, plan.UUID) // the engine itself watches only guests with managed volumes
	}
	isMigrating := stats.Active && !stats.Backup && stats.Elapsed != 0
	if !isMigrating {
		return nil
	}

	stage, stageErr := k.Engine.MigrationStage(plan.UUID)
	if stageErr == nil && stage == migration.Preparing {
		state.SentAt = stats.Elapsed // the hooks have their own deadlines
	}
	limit := k.maxDowntime(plan)
	previousStep := state.Step
	state.observe(stats, limit)

	// No error may keep the state from being saved, or the job from being stopped.
	var downtimeErr error
	if state.Step > previousStep {
		downtimeErr = k.Virt.SetMaxDowntime(ctx, plan.UUID, state.downtime(limit))
		if downtimeErr != nil {
			state.Step = previousStep // the next stalled pass tries again
		}
	}
	err := errors.Join(downtimeErr, k.saveConvergence(cmd, state))
	if state.Aborted != "" {
		return errors.Join(err, k.Abort(ctx, cmd, plan))
	}
	return err
}
