package clusterlog

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/peer/hosts"
)

// A host with release 0.6.0 keeps only its own audit entries, and asks the others for theirs with each query.
var (
	callAudit       = api.PeerCall[api.AuditFilter, []api.AuditEntry]{Path: "/v1/peer/audit"}
	callScopedAudit = api.PeerCall[scopedFilter, []api.AuditEntry]{Path: "/v1/peer/audit/scoped"}
)

type scopedFilter struct {
	api.AuditFilter
	Scope Scope `json:"scope"`
}

func (l *Log) answerAudit(ctx context.Context, _ string, f api.AuditFilter) ([]api.AuditEntry, error) {
	return l.ownAudit(ctx, f, nil)
}

func (l *Log) answerScopedAudit(ctx context.Context, _ string, f scopedFilter) ([]api.AuditEntry, error) {
	return l.ownAudit(ctx, f.AuditFilter, &f.Scope)
}

func (l *Log) ownAudit(ctx context.Context, f api.AuditFilter, scope *Scope) ([]api.AuditEntry, error) {
	l.ImportAuditFiles()
	f.Limit = max(f.Limit, 0)
	found, err := l.store.find(ctx, selection{LogFilter: api.LogFilter{AuditFilter: f}, scope: scope, onlyAudit: true, recorder: l.Host})
	return auditEntries(found.Entries), err
}

// addOlderHosts adds the entries of the hosts with that release to a result. It returns the hosts of which some are still missing.
func (l *Log) addOlderHosts(ctx context.Context, q selection, missing hosts.Missing, result *api.Log) hosts.Missing {
	isOlder := func(m hosts.Failure) bool { return errors.Is(m.Err, errNoLog) }
	older := slices.DeleteFunc(slices.Clone(missing), func(m hosts.Failure) bool { return !isOlder(m) }).Hosts()
	if len(older) == 0 {
		return missing
	}

	filter := q.AuditFilter
	filter.Limit++ // to know whether there are more
	answers, silent := hosts.Each(ctx, hosts.Group{Names: older, Timeout: callTimeout},
		func(ctx context.Context, host string) ([]api.AuditEntry, error) {
			if q.scope != nil {
				return callScopedAudit.Do(ctx, l.Peers, host, scopedFilter{filter, *q.scope})
			}
			return callAudit.Do(ctx, l.Peers, host, filter)
		})
	copied := map[string]bool{} // a host can have been downgraded
	for _, e := range result.Entries {
		copied[olderID(e)] = true
	}
	for _, audited := range slices.Concat(answers.Values()...) {
		e := audited.LogEntry()
		e.ID = olderID(e)
		if !copied[e.ID] && hasWords(e, q.Text) && (q.On == "" || e.Concerns(q.On)) {
			result.Entries = append(result.Entries, e)
		}
	}
	slices.SortStableFunc(result.Entries, func(a, b api.LogEntry) int { return b.Time.Compare(a.Time) })
	if len(result.Entries) > q.Limit {
		result.Entries = result.Entries[:q.Limit]
		result.More = true
	}

	missing = slices.DeleteFunc(missing, func(m hosts.Failure) bool { return isOlder(m) && (q.onlyAudit || silent.Of(m.Host) != nil) })
	return append(missing, silent...)
}

// olderID identifies an entry whose ID that release does not send.
func olderID(e api.LogEntry) string { return fmt.Sprintf("%s/%d", e.Host, e.Time.UnixNano()) }
