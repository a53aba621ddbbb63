package audit

import (
	"context"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/peer/hosts"
)

var callEntries = api.PeerCall[api.AuditFilter, []api.AuditEntry]{Path: "/v1/peer/audit"}

const peerTimeout = 15 * time.Second

// PeerRoute answers the queries of other hosts.
func (l *Log) PeerRoute() api.PeerRoute { return callEntries.Handle(l.local) }

func (l *Log) local(_ context.Context, _ string, f api.AuditFilter) (entries []api.AuditEntry, _ error) {
	found, err := l.store.find(f.Since, f.Until, max(f.Limit, 0), func(e line) bool { return selects(f, e.AuditEntry) })
	for _, e := range found {
		entries = append(entries, e.AuditEntry)
	}
	return entries, err
}

func selects(f api.AuditFilter, e api.AuditEntry) bool {
	ofUser := f.User == "" || e.User == f.User || strings.HasPrefix(e.Origin, f.User+"@")
	return ofUser && (f.Guest == "" || slices.Contains(e.Guests, f.Guest))
}

// Query answers api.RouteAudit.
func (l *Log) Query(ctx context.Context, f api.AuditFilter) api.AuditLog {
	limit := f.Limit
	f.Limit++ // to know whether there are more
	return merge(ctx, l, callEntries, l.local, f, limit)
}

// merge sends a query to all hosts, and returns the newest of their entries.
func merge[Q any](
	ctx context.Context, l *Log, call api.PeerCall[Q, []api.AuditEntry], local hosts.Handler[Q, []api.AuditEntry], query Q, limit int,
) api.AuditLog {
	group := hosts.All(ctx, l.Cluster, l.Host)
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	answers, missing := hosts.Ask(ctx, group, l.Peers, call, local, query)

	all := api.AuditLog{Entries: append([]api.AuditEntry{}, slices.Concat(answers.Values()...)...)}
	for _, m := range missing {
		all.Missed = append(all.Missed, api.MissedHost{Host: m.Host, Problem: api.OneLine(m.Err.Error())})
	}
	slices.SortStableFunc(all.Entries, func(a, b api.AuditEntry) int { return b.Time.Compare(a.Time) })
	if all.More = len(all.Entries) > limit; all.More {
		all.Entries = all.Entries[:limit]
	}
	return all
}
