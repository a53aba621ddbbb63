package client

import (
	"context"
	"time"

	"virtlvm/internal/api"
)

// Audit lists what people have done on all hosts.
func (c *Client) Audit(ctx context.Context, f api.AuditFilter) (api.AuditLog, error) {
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
	return get[api.AuditLog](ctx, c, api.RouteAudit, query)
}
