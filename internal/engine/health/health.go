// Package health collects the problems, events and counters that status and metrics report.
package health

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
)

// maxEvents is the number of recent events that are kept.
const maxEvents = 20

// Board records what is currently wrong on this host.
type Board struct {
	env *env.Env

	mu       sync.Mutex
	problems map[string]string // by topic
	vgs      map[string]string // why a VG is unusable
	volumes  map[model.VolumeID]Volume
	events   []api.Incident // newest first
	nextPass time.Time
	passes   map[string]int
	changes  map[Change]int
}

// NewBoard returns an empty board.
func NewBoard(e *env.Env) *Board {
	return &Board{
		env: e, problems: map[string]string{}, vgs: map[string]string{}, volumes: map[model.VolumeID]Volume{},
		passes: map[string]int{}, changes: map[Change]int{},
	}
}

func (b *Board) set(in map[string]string, key string, err error) (before, after string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	before = in[key]
	delete(in, key)
	if err != nil {
		in[key] = api.OneLine(err.Error())
	}
	return before, in[key]
}

// Set records the problem of a topic, or clears it if err is nil. Changes are logged.
func (b *Board) Set(topic string, err error) {
	switch before, after := b.set(b.problems, topic, err); after {
	case before:
	case "":
		b.env.Log.Info("problem resolved", "topic", topic)
	default:
		b.env.Log.Warn("problem", "topic", topic, "problem", after)
	}
}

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
func (b *Board) SetVG(vg string, err error) { b.set(b.vgs, vg, err) }

// PruneVGs clears the problems of the VGs that are not in keep.
func (b *Board) PruneVGs(keep map[string]bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.vgs, func(vg, _ string) bool { return !keep[vg] })
}

// Problem returns the problem of a topic, if any.
func (b *Board) Problem(topic string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.problems[topic]
}

// Problems returns the problems of the host, followed by those of its VGs.
func (b *Board) Problems() []string {
	all, _ := b.ProblemsWithTopics()
	return all
}

// ProblemsWithTopics is Problems, and also returns the topic of each text.
func (b *Board) ProblemsWithTopics() (all []string, topics map[string]string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	all, topics = []string{}, map[string]string{}
	for _, topic := range slices.Sorted(maps.Keys(b.problems)) {
		all, topics[b.problems[topic]] = append(all, b.problems[topic]), topic
	}
	for _, vg := range slices.Sorted(maps.Keys(b.vgs)) {
		all, topics[b.vgs[vg]] = append(all, b.vgs[vg]), "volume groups"
	}
	return all, topics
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
