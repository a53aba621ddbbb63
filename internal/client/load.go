package client

import (
	"context"

	"virtlvm/internal/api"
)

// Load samples the counters of all hosts and running guests.
func (c *Client) Load(ctx context.Context) ([]api.HostLoad, error) {
	return get[[]api.HostLoad](ctx, c, api.RouteLoad, nil)
}
