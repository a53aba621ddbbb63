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

// maxEvents is the number of recent events that are kept.
const maxEvents = 20

// Board records what is currently wrong on this host.
type Board struct {
	env *env.Env

	mu       sync.Mutex
	problems map[string][]api.Alarm // by topic
	vgs      map[string]string      // why a VG is unusable
	volumes  map[model.VolumeID]Volume
	events   []api.Incident // newest first
	nextPass time.Time
	passes   map[string]int
	changes  map[Change]int
}

// NewBoard returns an empty board.
func NewBoard(e *env.Env) *Board {
	return &Board{
		env: e, problems: map[string][]api.Alarm{}, vgs: map[string]string{}, volumes: map[model.VolumeID]Volume{},
		passes: map[string]int{}, changes: map[Change]int{},
	}
}

// Set replaces the problems of a topic. Those that are nil are omitted. Changes are logged.
func (b *Board) Set(topic string, problems ...*alarm.Problem) {
	alarms := alarm.Render(b.env.Host, problems...)
	b.mu.Lock()
	before := text(b.problems[topic])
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

// Event records something that virtlvm observed but did not cause.
func (b *Board) Event(kind, subject, text string) {
	b.env.Log.Warn("noticed", "kind", kind, "subject", subject, "event", text)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.events = slices.Insert(b.events[:min(len(b.events), maxEvents-1)], 0, api.Incident{At: b.env.Now(), Kind: kind, Subject: subject, Text: text})
}

// Events returns the recent events, newest first.
func (b *Board) Events() []api.Incident {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.events)
}
