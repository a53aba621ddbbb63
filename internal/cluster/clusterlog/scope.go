package clusterlog

import (
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

// Scope is the part of the log that a delegate sees.
type Scope struct {
	UUIDs []string `json:"uuids"` // of its guests
	// Detailed are the commands whose entries keep their object and detail. The detail of an event can name files and hosts' errors.
	Detailed []string `json:"detailed"`
}

// reduce returns what is shown of an entry. That has no guests if it is outside the scope. It copies only what it names, so that a
// new field stays hidden.
func (s Scope) reduce(e api.LogEntry) api.LogEntry {
	shown := api.LogEntry{
		ID: e.ID, Time: e.Time, Type: e.Type, Event: e.Event, Host: e.Host, User: e.User, CommandID: e.CommandID, Plan: e.Plan,
		Result: e.Result, DownSeconds: e.DownSeconds, Repeats: e.Repeats, UUIDs: map[string]string{},
	}
	for _, name := range slices.Sorted(maps.Keys(e.UUIDs)) {
		if slices.Contains(s.UUIDs, e.UUIDs[name]) {
			shown.Guests = append(shown.Guests, name)
			shown.UUIDs[name] = e.UUIDs[name]
		}
	}
	shown.Object = strings.Join(shown.Guests, ", ")
	if !e.Event && slices.Contains(s.Detailed, e.Type) {
		shown.Object = e.Object
		shown.Detail = e.Detail
	}
	return shown
}
