package client

import (
	"context"
	"net/url"

	"virtlvm/internal/api"
)

// Snapshots lists the snapshots of a guest, or with "" those of all guests, oldest first.
func (c *Client) Snapshots(ctx context.Context, guest string) ([]api.GuestSnapshot, error) {
	return get[[]api.GuestSnapshot](ctx, c, api.RouteSnapshots, url.Values{"guest": {guest}})
}
