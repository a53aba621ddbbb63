package client

import (
	"context"

	"virtlvm/internal/api"
)

// HA describes how the cluster meets a lost network and the shutdown of a host.
func (c *Client) HA(ctx context.Context) (api.HAStatus, error) {
	return get[api.HAStatus](ctx, c, api.RouteHA, nil)
}
