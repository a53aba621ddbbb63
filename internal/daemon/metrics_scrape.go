package daemon

import (
	"context"
	"io"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/common/expfmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/version"
	"virtlvm/internal/cluster/ha"
)

// scrape is a registry for the values that are read anew on each request.
type scrape struct{ *prometheus.Registry }

func (s scrape) gauges(name, help string, labels ...string) *prometheus.GaugeVec {
	return promauto.With(s).NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, labels)
}

func (s scrape) gauge(name, help string, value float64) {
	s.gauges(name, help).WithLabelValues().Set(value)
}

// writeMetrics writes all metrics; it runs no program, and waits only briefly for libvirt.
func (d *Daemon) writeMetrics(ctx context.Context, w io.Writer) error {
	s := scrape{prometheus.NewRegistry()}
	s.gauges("virtlvm_info", "Version and host name of the daemon.", "version", "host").WithLabelValues(version.Version, validLabel(d.Host)).Set(1)
	now := d.Engine.Reporter.Summary()
	s.gauge("virtlvm_ready", "1 once the first reconciliation pass has finished.", flag(now.Ready))
	holds := s.gauges("virtlvm_holds", "Holds on this host by wanted mode; retained is a subset of ex.", "mode")
	for mode, n := range map[string]int{"ex": now.Holds.Exclusive, "sh": now.Holds.Shared, "off": now.Holds.Ending, "retained": now.Holds.Retained} {
		holds.WithLabelValues(mode).Set(float64(n))
	}
	s.pending(now.Pending, time.Now())
	_, unresolved, _ := d.Commands().Summary(ctx) //nolint:errcheck // the engine already counts an unreadable journal as a problem
	problems := now.Problems + len(unresolved) + len(d.Engine.Reporter.SpaceAlarms())
	s.gauge("virtlvm_problems", "Problems that `virtlvm status` shows.", float64(problems))
	monitored, _ := d.Monitored()
	alarms := s.gauges("virtlvm_alarm", "1 for each alarm about a guest, link, path or check that this host has found.", "key", "severity")
	for _, a := range alarm.MergeByKey(monitored) {
		alarms.WithLabelValues(a.Key, a.Severity).Set(1)
	}
	s.space(d.Engine.Reporter)
	s.backups(d.Backups().LastStatus())
	s.backupSpace(d.BackupSpace().Last())
	s.tasks(d.Background.Status())
	s.restarts(d.Supervisor)
	s.guests(d.scrapedLoad.read(ctx, d.GuestLoad, d.Guests.Recent))
	s.gauge("virtlvm_break_glass", "1 while the hook allows every start without lock checks.", flag(d.Engine.Settings().BreakGlass()))
	passes := newCounter(s, "virtlvm_reconcile_passes_total", "Reconciliation passes by outcome.", "outcome")
	for outcome, n := range now.Passes {
		passes.WithLabelValues(outcome).Add(float64(n))
	}
	changes := newCounter(s, "virtlvm_changes_total", "Modifying commands by type, cause and final state.", "kind", "cause", "state")
	for k, n := range now.Changes {
		changes.WithLabelValues(k.Kind, k.Cause, k.State).Add(float64(n))
	}
	spool := d.CountSpool()
	files := s.gauges("virtlvm_spool_events", "Spooled hook events that are waiting or unreadable.", "state")
	files.WithLabelValues("waiting").Set(float64(spool.Waiting))
	files.WithLabelValues("broken").Set(float64(spool.Broken))
	if rows, err := d.Store.Rows(ctx); err == nil {
		tables := s.gauges("virtlvm_journal_rows", "Number of journal rows by table.", "table")
		for table, n := range rows {
			tables.WithLabelValues(table).Set(float64(n))
		}
	}
	return writeText(w, prometheus.Gatherers{d.counters.registry, s})
}

// pending reports the volumes that are not in their wanted mode.
func (s scrape) pending(all []api.Unwanted, now time.Time) {
	modes := s.gauges("virtlvm_pending_volumes", "Volumes that are not in their wanted mode.", "wanted", "actual")
	var oldest time.Duration
	promotions := 0
	for _, u := range all {
		modes.WithLabelValues(u.Wanted, u.Actual).Inc()
		oldest = max(oldest, now.Sub(u.Since))
		if u.Wanted == "ex" && u.Actual == "sh" {
			promotions++
		}
	}
	s.gauge("virtlvm_pending_oldest_seconds", "Longest time that a volume has been pending; 0 if none is.", oldest.Seconds())
	s.gauge("virtlvm_promotions_pending", "Shared volumes waiting to become exclusive.", float64(promotions))
}

func writeText(w io.Writer, from prometheus.Gatherer) error {
	families, err := from.Gather()
	if err != nil {
		return err
	}
	for _, family := range families {
		if _, err := expfmt.MetricFamilyToText(w, family); err != nil {
			return err
		}
	}
	return nil
}

// validLabel replaces invalid UTF-8, on which the Prometheus client panics.
func validLabel(value string) string { return strings.ToValidUTF8(value, "?") }

func flag(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// backups reports the guests of the whole cluster that have a policy, so that the loss of a host hides none.
func (s scrape) backups(all []api.BackupStatus) {
	succeeded := s.gauges("virtlvm_backup_last_success_timestamp_seconds", "Time of a guest's last scheduled backup; 0 if it has none.", "guest", "policy")
	verified := s.gauges("virtlvm_backup_last_verified_timestamp_seconds", "Time of the last successful scheduled verification; 0 if there was none.", "guest", "policy")
	overdue := s.gauges("virtlvm_backup_overdue", "1 while a scheduled backup is overdue.", "guest", "policy")
	failed := s.gauges("virtlvm_backup_failed", "1 if the last scheduled backup, prune, verification or test has failed.", "guest", "policy")
	booted := s.gauges("virtlvm_backup_last_booted_timestamp_seconds", "Time at which a guest last booted from its backup, as its agent confirmed; 0 if never.", "guest")
	copied := s.gauges("virtlvm_backup_last_copied_timestamp_seconds",
		"Time of the latest backup in a guest's off-site copy; 0 if it has none.", "guest", "policy")
	for _, b := range all {
		if booted.WithLabelValues(validLabel(b.Guest)).Set(float64(max(0, b.LastBooted.Unix()))); b.Policy == "" {
			continue
		}
		labels := []string{validLabel(b.Guest), b.Policy}
		succeeded.WithLabelValues(labels...).Set(float64(max(0, b.LastSuccess.Unix())))
		verified.WithLabelValues(labels...).Set(float64(max(0, b.LastVerified.Unix())))
		overdue.WithLabelValues(labels...).Set(flag(b.Overdue))
		failed.WithLabelValues(labels...).Set(flag(b.State == api.BackupFailed))
		if b.Copy != nil {
			copied.WithLabelValues(labels...).Set(float64(max(0, b.Copy.Latest.Unix())))
		}
	}
}

// restarts reports the automatic restarts of this host, and the state of all guests that have them enabled.
func (s scrape) restarts(from *ha.Supervisor) {
	total := newCounter(s, "virtlvm_ha_restarts_total", "Automatic restarts that this host has attempted, by outcome.", "outcome")
	total.WithLabelValues("ok").Add(float64(from.Restarted.Load()))
	total.WithLabelValues("failed").Add(float64(from.Failed.Load()))
	states := s.gauges("virtlvm_ha_guest_state", "1 for the current state of a guest with automatic restart.", "guest", "state")
	for guest, state := range from.States() {
		states.WithLabelValues(validLabel(guest), state).Set(1)
	}
}

// tasks reports the background tasks.
func (s scrape) tasks(all []task.Status) {
	passes := newCounter(s, "virtlvm_task_passes_total", "Passes that a background task has finished.", "task")
	busy := newCounter(s, "virtlvm_task_busy_seconds_total", "Total duration of those passes.", "task")
	overdue := s.gauges("virtlvm_task_overdue", "1 while a pass of a background task has missed its deadline.", "task")
	for _, t := range all {
		passes.WithLabelValues(t.Name).Add(float64(t.Passes))
		busy.WithLabelValues(t.Name).Add(t.Busy.Seconds())
		overdue.WithLabelValues(t.Name).Set(flag(t.Overdue))
	}
}
