// Package health collects the problems, events and counters that status and metrics report.
package health

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
)

// Board records what is currently wrong on this host.
type Board struct {
	// Record stores an entry in the log of the cluster. It writes to a database, so no caller has the state mutex.
	Record func(api.LogEntry)

	env *env.Env

	mu       sync.Mutex
	problems map[string][]api.Alarm // by topic
	vgs      map[string]string      // why a VG is unusable
	volumes  map[model.VolumeID]Volume
	handmade time.Time // of the latest activation or conversion outside virtlvm
	nextPass time.Time
	passes   map[string]int
	changes  map[Change]int
}

// NewBoard returns an empty board.
func NewBoard(e *env.Env) *Board {
	return &Board{
		env: e, problems: map[string][]api.Alarm{}, vgs: map[string]string{}, volumes: map[model.VolumeID]Volume{},
		passes: map[string]int{}, changes: map[Change]int{}, Record: func(api.LogEntry) {},
	}
}

// Set replaces the problems of a topic. Those that are nil are omitted. Changes are logged.
func (b *Board) Set(topic string, problems ...*alarm.Problem) {
	alarms := alarm.Render(b.env.Host, problems...)
	b.mu.Lock()
	before := text(b.problems[topic])
	alarm.Date(alarms, b.problems[topic], b.env.Now())
	if b.problems[topic] = alarms; len(alarms) == 0 {
		delete(b.problems, topic)
	}
	b.mu.Unlock()
	switch after := text(alarms); after {
	case before:
	case "":
		b.env.Log.Info("problem resolved", "topic", topic)
	default:
		b.env.Log.Warn("problem", "topic", topic, "problem", after)
	}
}

func lines(alarms []api.Alarm) []string {
	all := []string{}
	for _, a := range alarms {
		all = append(all, alarm.Line(a))
	}
	return all
}

func text(alarms []api.Alarm) string { return strings.Join(lines(alarms), "; ") }

// ClearExcept clears the topics with a prefix, except those in keep.
func (b *Board) ClearExcept(prefix string, keep map[string]bool) {
	b.mu.Lock()
	topics := slices.Collect(maps.Keys(b.problems))
	b.mu.Unlock()
	for _, topic := range topics {
		if strings.HasPrefix(topic, prefix) && !keep[topic] {
			b.Set(topic, nil)
		}
	}
}

// SetVG records why a VG is unusable, or clears that if err is nil.
func (b *Board) SetVG(vg string, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if delete(b.vgs, vg); err != nil {
		b.vgs[vg] = api.OneLine(err.Error())
	}
}

// PruneVGs clears the problems of the VGs that are not in keep.
func (b *Board) PruneVGs(keep map[string]bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.vgs, func(vg, _ string) bool { return !keep[vg] })
}

// Problem describes the problems of a topic, if any.
func (b *Board) Problem(topic string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return text(b.problems[topic])
}

// Problems describes the result of Alarms.
func (b *Board) Problems() []string { return lines(b.Alarms()) }

// Alarms returns the problems of the host, followed by those of its VGs.
func (b *Board) Alarms() (all []api.Alarm) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, topic := range slices.Sorted(maps.Keys(b.problems)) {
		all = append(all, b.problems[topic]...)
	}
	for _, vg := range slices.Sorted(maps.Keys(b.vgs)) {
		all = append(all, alarm.Unusable.Raise(alarm.About{VG: vg, Detail: b.vgs[vg]}).On(b.env.Host))
	}
	return all
}

// Event records something that virtlvm observed but did not cause. The subject is a guest, a volume, a VG or a host.
func (b *Board) Event(kind, subject, text string) {
	b.env.Log.Warn("noticed", "kind", kind, "subject", subject, "event", text)
	entry := api.LogEntry{Type: kind, Event: true, Object: subject, Detail: text}
	switch kind {
	case api.EventHost:
		entry.Hosts = []string{subject}
	case api.EventActivated, api.EventMode:
		b.mu.Lock()
		b.handmade = b.env.Now()
		b.mu.Unlock()
	case api.EventDeactivated:
	default:
		if isGuest := subject != "" && !strings.Contains(subject, "/"); isGuest {
			entry.Guests = []string{subject}
		}
	}
	b.Record(entry)
}

// LastHandmade returns when a volume was last found activated, or its lock converted, outside virtlvm.
func (b *Board) LastHandmade() time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.handmade
}
