package client

import (
	"context"

	"virtlvm/internal/api"
)

// Selftest returns the state of the host's last self-test.
func (c *Client) Selftest(ctx context.Context) (api.SelftestResult, error) {
	return get[api.SelftestResult](ctx, c, api.RouteSelftest, nil)
}
