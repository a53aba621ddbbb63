package clusterlog

import (
	"context"
	"errors"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/peer/hosts"
)

// queryPatience is how long a query waits for a host. This host has all but its latest entries anyway.
const queryPatience = 3 * time.Second

// Query answers api.RouteLog. scope is nil for root and the group.
func (l *Log) Query(ctx context.Context, f api.LogFilter, scope *Scope) (api.Log, error) {
	q := selection{LogFilter: f, scope: scope}
	if f.Guest != "" {
		q.uuid = l.Identify(f.Guest)
	}
	if f.After != 0 { // the other hosts send what is new by themselves
		l.flush()
		result, err := l.store.find(ctx, q)
		return result, unreadable(err)
	}
	return l.query(ctx, q)
}

// Audit answers api.RouteAudit, like Query.
func (l *Log) Audit(ctx context.Context, f api.AuditFilter, scope *Scope) (api.AuditLog, error) {
	found, err := l.query(ctx, selection{LogFilter: api.LogFilter{AuditFilter: f}, scope: scope, onlyAudit: true})
	result := api.AuditLog{Entries: auditEntries(found.Entries), More: found.More}
	for _, gap := range found.Gaps {
		result.Missed = append(result.Missed, api.MissedHost{Host: gap.Host, Problem: gap.Problem, Since: gap.Since})
	}
	return result, err
}

func auditEntries(entries []api.LogEntry) []api.AuditEntry {
	all := []api.AuditEntry{}
	for _, e := range entries {
		all = append(all, e.Audit())
	}
	return all
}

// query brings this host's copy up to date, and reads it.
func (l *Log) query(ctx context.Context, q selection) (api.Log, error) {
	l.flush()
	l.ImportAuditFiles()
	group := l.others(ctx)
	missing := l.exchangeWith(ctx, group)
	result, err := l.store.find(ctx, q)
	if isDamaged(err) { // it has been set aside, and the other hosts fill the new one
		l.flush()
		l.ImportAuditFiles()
		missing = l.exchangeWith(ctx, group)
		result, err = l.store.find(ctx, q)
	}
	if err != nil {
		return api.Log{}, unreadable(err)
	}

	missing = l.addOlderHosts(ctx, q, missing, &result)
	result.Gaps = l.gaps(group, missing)
	if !q.Until.IsZero() {
		result.Gaps = slices.DeleteFunc(result.Gaps, func(gap api.LogGap) bool { return gap.Since.After(q.Until) })
	}
	for i, e := range result.Entries {
		isAnswering := e.Host == l.Host || (slices.Contains(group.Names, e.Host) && isCurrent(missing.Of(e.Host)))
		if e.Result == api.AuditRunning && !isAnswering {
			result.Entries[i].Result = api.Unknown
		}
	}
	return result, nil
}

// isCurrent reports whether a host's audit entries are up to date after an exchange with this result.
func isCurrent(err error) bool { return err == nil || errors.Is(err, errNoLog) }

func unreadable(err error) error {
	if err == nil {
		return nil
	}
	return api.Errorf(api.KindDatabase, "cannot read the log: %v; every other host has a copy", err)
}

// others returns the hosts to ask. Without the shared storage, they are those that this host has known.
func (l *Log) others(ctx context.Context) hosts.Group {
	group := hosts.Others(ctx, l.Cluster, l.Host).Within(queryPatience)
	known := l.Known()
	if group.Unlisted != nil && len(known) > 0 {
		group.Names = api.SortedSet(append(known, group.Names...))
		group.Unlisted = nil
	}
	return group
}

// gaps describes what this copy may lack after an exchange with a group.
func (l *Log) gaps(group hosts.Group, missing hosts.Missing) (all []api.LogGap) {
	sources, err := l.store.sources()
	if err != nil {
		l.Log.Debug("cannot read the log", "err", err) // the gaps then have no start
	}
	for _, m := range missing {
		gap := api.LogGap{Host: m.Host, Since: l.peers.get(m.Host).completeAt, Problem: api.OneLine(m.Err.Error())}
		i := slices.IndexFunc(sources, func(s source) bool { return s.Host == m.Host })
		if i >= 0 && sources[i].Time.After(gap.Since) {
			gap.Since = sources[i].Time
		}
		gap.Since = gap.Since.UTC()
		all = append(all, gap)
	}

	own := []*api.LogGap{l.unwrittenGap(), l.importGap()}
	for _, host := range group.Names {
		if missing.Of(host) == nil {
			own = append(own, l.peers.get(host).unwritten)
		}
	}
	for _, gap := range own {
		if gap != nil {
			all = append(all, *gap)
		}
	}
	return all
}
