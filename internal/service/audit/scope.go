package audit

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
)

// Scope is the part of the audit log that a delegate sees.
type Scope struct {
	UUIDs []string `json:"uuids"` // of its guests
	// Detailed are the commands whose entries keep their object and detail.
	Detailed []string `json:"detailed"`
}

type scopedFilter struct {
	api.AuditFilter
	Scope Scope `json:"scope"`
}

var callScopedEntries = api.PeerCall[scopedFilter, []api.AuditEntry]{Path: "/v1/peer/audit/scoped"}

// ScopedPeerRoute answers the queries of other hosts' delegates.
func (l *Log) ScopedPeerRoute() api.PeerRoute { return callScopedEntries.Handle(l.localInScope) }

// QueryScope is Query for a delegate.
func (l *Log) QueryScope(ctx context.Context, f api.AuditFilter, scope Scope) api.AuditLog {
	limit := f.Limit
	f.Limit++ // to know whether there are more
	return merge(ctx, l, callScopedEntries, l.localInScope, scopedFilter{f, scope}, limit)
}

func (l *Log) localInScope(_ context.Context, _ string, f scopedFilter) (entries []api.AuditEntry, _ error) {
	found, err := l.store.find(f.Since, f.Until, max(f.Limit, 0), func(e line) bool {
		shown := f.Scope.reduce(e)
		return len(shown.Guests) > 0 && selects(f.AuditFilter, shown)
	})
	for _, e := range found {
		entries = append(entries, f.Scope.reduce(e))
	}
	return entries, err
}

// reduce returns what is shown of an entry. That has no guests if it is outside the scope.
func (s Scope) reduce(e line) api.AuditEntry {
	shown := api.AuditEntry{
		Time: e.Time, User: e.User, Host: e.Host, Command: e.Command, CommandID: e.CommandID, Plan: e.Plan, Result: e.Result,
	}
	for _, name := range slices.Sorted(maps.Keys(e.UUIDs)) {
		if slices.Contains(s.UUIDs, e.UUIDs[name]) {
			shown.Guests = append(shown.Guests, name)
		}
	}
	shown.Object = strings.Join(shown.Guests, ", ")
	if slices.Contains(s.Detailed, e.Command) {
		shown.Object = e.Object
		shown.Detail = e.Detail
	}
	return shown
}

// identify stores the UUIDs that the names in an entry have now, because another team's guest can get such a name later.
func (l *Log) identify(e *line, askOthers bool) {
	const patience = 3 * time.Second // a refusal waits for this
	if l.Identify == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	uuids := map[string]string{}
	maps.Copy(uuids, e.UUIDs)
	for _, name := range e.Guests {
		if uuids[name] != "" {
			continue
		}
		uuid, err := l.Identify(ctx, name, askOthers)
		if err != nil {
			l.Log.Debug("cannot identify a guest for the audit log", "guest", name, "err", err)
		}
		if uuid != "" {
			uuids[name] = uuid
		}
	}
	e.UUIDs = uuids
}
