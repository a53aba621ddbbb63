package client

import (
	"context"

	"virtlvm/internal/api"
)

// Access describes what the caller may do.
func (c *Client) Access(ctx context.Context) (api.Access, error) {
	return get[api.Access](ctx, c, api.RouteAccess, nil)
}

// Grants lists all grants for root and the group virtlvm, and for any other user those of its own groups.
func (c *Client) Grants(ctx context.Context) ([]api.Grant, error) {
	return get[[]api.Grant](ctx, c, api.RouteGrants, nil)
}
