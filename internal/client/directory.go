package client

import (
	"context"

	"virtlvm/internal/api"
)

// GuestDirectory lists the guests that run or are defined on any host.
func (c *Client) GuestDirectory(ctx context.Context) (api.GuestDirectory, error) {
	return get[api.GuestDirectory](ctx, c, api.RouteGuestDirectory, nil)
}
