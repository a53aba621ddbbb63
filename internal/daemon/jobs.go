package daemon

import (
	"context"
	"errors"
	"time"

	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/job"
)

// sweepJobs removes the jobs of commands that have reached a final state, those of closed backups, and the runs of removed guests.
func (d *Daemon) sweepJobs(ctx context.Context) time.Duration {
	if err := d.collectJobs(ctx, d.jobs); err != nil && ctx.Err() == nil {
		d.Log.Warn("cannot clean up finished jobs; will retry", "err", err)
	}
	if err := d.PruneRuns(); err != nil {
		d.Log.Warn("cannot clean up the runs of removed guests; will retry", "err", err)
	}
	return 10 * time.Minute
}

func (d *Daemon) collectJobs(ctx context.Context, jobs *job.Jobs) error {
	ids, err := jobs.List()
	for _, id := range ids {
		if d.Browsing.Abandoned(id) {
			err = errors.Join(err, jobs.Collect(ctx, id))
			continue
		}
		origin, sequence, ours := command.ParseKey(command.KeyOfJob(id))
		if !ours {
			continue
		}
		// Keep a job without a row: the journal may have been recreated.
		e, found, entryErr := d.Store.EntryOf(ctx, origin, sequence)
		if entryErr != nil || !found || !e.State.Final() {
			err = errors.Join(err, entryErr)
			continue
		}
		err = errors.Join(err, jobs.Collect(ctx, id))
	}
	return err
}
