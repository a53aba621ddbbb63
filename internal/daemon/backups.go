package daemon

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/calendar"
	"virtlvm/internal/daemon/autobackup"
)

func (d *Daemon) newScheduler() *autobackup.Scheduler {
	k := d.kindDeps(d.jobs)
	return autobackup.New(autobackup.Options{
		Env: d.engine.Env, Health: d.engine.Health, Store: k.Policies(), Calendar: &calendar.Calendar{Runner: k.Files.Runner()},
		Commands: d.commands, Lookup: k.Lookup(), Guests: d.clusterGuests,
	})
}

// runBackups runs the backup policies and completes restores until ctx ends.
func (d *Daemon) runBackups(ctx context.Context) {
	if d.engine.Signals.AwaitReady(ctx) != nil {
		return
	}
	go (&autobackup.Restores{Env: d.engine.Env, Health: d.engine.Health, Deps: d.kindDeps(d.jobs)}).Run(ctx)
	go autobackup.SweepScratch(ctx, d.engine.Env, d.kindDeps(d.jobs))
	d.backups.Run(ctx)
}

// backups reports the guests of the whole cluster that have a policy, so that the loss of a host hides none.
func (s scrape) backups(all []api.BackupStatus) {
	succeeded := s.gauges("virtlvm_backup_last_success_timestamp_seconds", "Time of a guest's last scheduled backup; 0 if it has none.", "guest", "policy")
	verified := s.gauges("virtlvm_backup_last_verified_timestamp_seconds", "Time of the last successful scheduled verification; 0 if there was none.", "guest", "policy")
	overdue := s.gauges("virtlvm_backup_overdue", "1 while a scheduled backup is overdue.", "guest", "policy")
	failed := s.gauges("virtlvm_backup_failed", "1 if the last scheduled backup, prune, verification or test has failed.", "guest", "policy")
	booted := s.gauges("virtlvm_backup_last_booted_timestamp_seconds", "Time at which a guest last booted from its backup, as its agent confirmed; 0 if never.", "guest")
	for _, b := range all {
		if booted.WithLabelValues(validLabel(b.Guest)).Set(float64(max(0, b.LastBooted.Unix()))); b.Policy == "" {
			continue
		}
		labels := []string{validLabel(b.Guest), b.Policy}
		succeeded.WithLabelValues(labels...).Set(float64(max(0, b.LastSuccess.Unix())))
		verified.WithLabelValues(labels...).Set(float64(max(0, b.LastVerified.Unix())))
		overdue.WithLabelValues(labels...).Set(flag(b.Overdue))
		failed.WithLabelValues(labels...).Set(flag(b.State == api.BackupFailed))
	}
}
