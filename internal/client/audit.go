package client

import (
	"context"
	"net/url"
	"strconv"
	"time"

	"virtlvm/internal/api"
)

// Audit lists what people have done on all hosts.
func (c *Client) Audit(ctx context.Context, f api.AuditFilter) (api.AuditLog, error) {
	return get[api.AuditLog](ctx, c, api.RouteAudit, auditQuery(f))
}

// Log lists what people have done and what has happened, on all hosts.
func (c *Client) Log(ctx context.Context, f api.LogFilter) (api.Log, error) {
	query := auditQuery(f.AuditFilter)
	for name, value := range map[string]string{"on": f.On, "text": f.Text} {
		if value != "" {
			query.Set(name, value)
		}
	}
	if f.After != 0 {
		query.Set("after", strconv.FormatInt(f.After, 10))
	}
	return get[api.Log](ctx, c, api.RouteLog, query)
}

func auditQuery(f api.AuditFilter) url.Values {
	query := limited(f.Limit)
	for name, value := range map[string]string{"guest": f.Guest, "user": f.User} {
		if value != "" {
			query.Set(name, value)
		}
	}
	for name, value := range map[string]time.Time{"since": f.Since, "until": f.Until} {
		if !value.IsZero() {
			query.Set(name, value.UTC().Format(time.RFC3339Nano))
		}
	}
	return query
}
