package client

import (
	"context"
	"net/url"

	"virtlvm/internal/api"
)

// HostHistory returns the outages and the latest entries of a host.
func (c *Client) HostHistory(ctx context.Context, host string) (api.HostHistory, error) {
	return get[api.HostHistory](ctx, c, api.RouteHostHistory, url.Values{"host": {host}})
}
