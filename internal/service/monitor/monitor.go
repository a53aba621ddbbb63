// Package monitor looks for the conditions that no other part of the daemon meets in its work: guests that are down, and
// guests that are one failure away from it. Its alarms are not among the problems of `virtlvm status`.
package monitor

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/task"
)

// Pauses between two passes of a source.
const (
	Often  = 5 * time.Second
	Rarely = 30 * time.Second
	// Ahead is for a source that looks for what could fail later, and examines every guest for that.
	Ahead = time.Minute
)

// passTimeout bounds a pass, whose LVM commands can each hang for 40 seconds.
const passTimeout = 3 * time.Minute

// Source finds one group of problems. After an error, its previous findings remain.
type Source struct {
	Name  string
	Pause time.Duration
	Find  func(context.Context) ([]*alarm.Problem, error)
}

// Monitor keeps the findings of the sources. They run independently, so that a hung SAN hides no other alarm.
type Monitor struct {
	Host string
	Now  func() time.Time
	Log  *slog.Logger

	mu      sync.Mutex
	found   map[string][]api.Alarm // by source
	unknown map[string]bool        // the running sources that have not completed a pass
}

// Tasks returns the tasks that run sources. The findings are incomplete until each has made a pass.
func (m *Monitor) Tasks(sources ...Source) (all []task.Task) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unknown = map[string]bool{}
	for _, s := range sources {
		m.unknown[s.Name] = true
		run := func(ctx context.Context) {
			pass := func(ctx context.Context) time.Duration {
				m.Pass(ctx, s)
				return task.UntilTick(ctx, s.Pause)
			}
			first := task.UntilTick(ctx, min(s.Pause, Rarely))
			task.Delay(first, task.Repeat(pass, nil))(ctx)
		}
		all = append(all, task.Task{Name: "monitor-" + s.Name, Deadline: passTimeout + task.Quick, AfterScan: true, Run: run})
	}
	return all
}

// Pass runs sources once.
func (m *Monitor) Pass(ctx context.Context, sources ...Source) {
	ctx, cancel := context.WithTimeout(ctx, passTimeout)
	defer cancel()
	for _, s := range sources {
		problems, err := s.Find(task.TickView(ctx))
		if err == nil {
			err = ctx.Err()
		}
		m.store(s.Name, alarm.Render(m.Host, problems...), err)
	}
}

func (m *Monitor) store(source string, alarms []api.Alarm, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if delete(m.unknown, source); err != nil {
		m.Log.Debug("cannot update the alarms", "source", source, "err", err)
		return
	}
	for _, a := range missingFrom(m.found[source], alarms) {
		m.Log.Warn("alarm", "key", a.Key, "alarm", alarm.Text(a))
	}
	for _, a := range missingFrom(alarms, m.found[source]) {
		m.Log.Info("alarm ended", "key", a.Key)
	}
	if m.found == nil {
		m.found = map[string][]api.Alarm{}
	}
	alarm.Date(alarms, m.found[source], m.Now())
	m.found[source] = alarms
}

// missingFrom returns those of alarms whose key known lacks.
func missingFrom(known, alarms []api.Alarm) []api.Alarm {
	return slices.DeleteFunc(slices.Clone(alarms), func(a api.Alarm) bool {
		return slices.ContainsFunc(known, func(other api.Alarm) bool { return other.Key == a.Key })
	})
}

// Alarms returns the findings, and whether every source has had its first pass.
func (m *Monitor) Alarms() (all []api.Alarm, complete bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, source := range slices.Sorted(maps.Keys(m.found)) {
		all = append(all, m.found[source]...)
	}
	return all, len(m.unknown) == 0
}

// lasting has the uptime at which each of some conditions was first seen.
type lasting map[string]time.Duration

// keep returns the conditions that hold now.
func (l lasting) keep(now time.Duration, keys ...string) lasting {
	kept := lasting{}
	for _, key := range keys {
		kept[key] = cmp.Or(l[key], now)
	}
	return kept
}
