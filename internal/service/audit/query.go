package audit

import (
	"context"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/env"
)

var callEntries = api.PeerCall[api.AuditFilter, []api.AuditEntry]{Path: "/v1/peer/audit", Feature: api.FeatureTags}

const peerTimeout = 15 * time.Second

// PeerRoute answers the queries of other hosts.
func (l *Log) PeerRoute() api.PeerRoute { return callEntries.Handle(l.local) }

func (l *Log) local(_ context.Context, _ string, f api.AuditFilter) (entries []api.AuditEntry, _ error) {
	found, err := l.store.find(f.Since, f.Until, max(f.Limit, 0), func(e line) bool {
		ofUser := f.User == "" || e.User == f.User || strings.HasPrefix(e.Origin, f.User+"@")
		return ofUser && (f.Guest == "" || slices.Contains(e.Guests, f.Guest))
	})
	for _, e := range found {
		entries = append(entries, e.AuditEntry)
	}
	return entries, err
}

// Query answers api.RouteAudit.
func (l *Log) Query(ctx context.Context, f api.AuditFilter) api.AuditLog {
	type reply struct {
		entries []api.AuditEntry
		err     error
	}
	all, limit := api.AuditLog{Entries: []api.AuditEntry{}}, f.Limit
	f.Limit++ // to know whether there are more
	live, down, err := l.Membership(ctx)
	if err != nil {
		all.Missed = append(all.Missed, api.MissedHost{Host: "other hosts", Problem: api.OneLine(err.Error())})
	}
	live = api.SortedSet(append([]string{l.Host}, live...))
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	for i, r := range env.Map(live, func(host string) (r reply) {
		if host == l.Host {
			r.entries, r.err = l.local(ctx, host, f)
		} else {
			r.entries, r.err = callEntries.Do(ctx, l.Peers, host, f)
		}
		return r
	}) {
		if all.Entries = append(all.Entries, r.entries...); r.err != nil {
			all.Missed = append(all.Missed, api.MissedHost{Host: live[i], Problem: api.OneLine(r.err.Error())})
		}
	}
	for _, host := range down {
		all.Missed = append(all.Missed, api.MissedHost{Host: host, Problem: "the host is down"})
	}
	slices.SortStableFunc(all.Entries, func(a, b api.AuditEntry) int { return b.Time.Compare(a.Time) })
	if all.More = len(all.Entries) > limit; all.More {
		all.Entries = all.Entries[:limit]
	}
	return all
}
