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
	"virtlvm/internal/base/version"
)

// scrape is a registry for the values that are read anew on each request.
type scrape struct{ *prometheus.Registry }

func (s scrape) gauges(name, help string, labels ...string) *prometheus.GaugeVec {
	return promauto.With(s).NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, labels)
}

func (s scrape) gauge(name, help string, value float64) {
	s.gauges(name, help).WithLabelValues().Set(value)
}

// writeMetrics writes all metrics; it runs no program.
func (d *Daemon) writeMetrics(ctx context.Context, w io.Writer) error {
	s := scrape{prometheus.NewRegistry()}
	s.gauges("virtlvm_info", "Version and host name of the daemon.", "version", "host").WithLabelValues(version.Version, validLabel(d.host)).Set(1)
	now := d.engine.Reporter.Summary()
	s.gauge("virtlvm_ready", "1 once the first reconciliation pass has finished.", flag(now.Ready))
	holds := s.gauges("virtlvm_holds", "Holds on this host by wanted mode; retained is a subset of ex.", "mode")
	for mode, n := range map[string]int{"ex": now.Holds.Exclusive, "sh": now.Holds.Shared, "off": now.Holds.Ending, "retained": now.Holds.Retained} {
		holds.WithLabelValues(mode).Set(float64(n))
	}
	s.pending(now.Pending, time.Now())
	// The engine already counts an unreadable journal as a problem.
	_, unresolved, _ := d.commands.Summary(ctx)
	s.gauge("virtlvm_problems", "Problems that `virtlvm status` shows.", float64(now.Problems+len(unresolved)+len(d.engine.Reporter.SpaceWarnings())))
	s.space(d.engine.Reporter)
	s.backups(d.backups.LastStatus())
	s.restarts(d.supervisor)
	s.gauge("virtlvm_break_glass", "1 while the hook allows every start without protection.", flag(d.settings().BreakGlass()))
	passes := newCounter(s, "virtlvm_reconcile_passes_total", "Reconciliation passes by outcome.", "outcome")
	for outcome, n := range now.Passes {
		passes.WithLabelValues(outcome).Add(float64(n))
	}
	changes := newCounter(s, "virtlvm_changes_total", "Modifying commands by type, cause and final state.", "kind", "cause", "state")
	for k, n := range now.Changes {
		changes.WithLabelValues(k.Kind, k.Cause, k.State).Add(float64(n))
	}
	spool := d.countSpool()
	files := s.gauges("virtlvm_spool_events", "Spooled hook events that are waiting or unreadable.", "state")
	files.WithLabelValues("waiting").Set(float64(spool.Waiting))
	files.WithLabelValues("broken").Set(float64(spool.Broken))
	if rows, err := d.store.Rows(ctx); err == nil {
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
