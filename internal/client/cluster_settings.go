package client

import (
	"context"

	"virtlvm/internal/api"
)

// ClusterSettings describes the settings of the cluster.
func (c *Client) ClusterSettings(ctx context.Context) (api.ClusterSettings, error) {
	return get[api.ClusterSettings](ctx, c, api.RouteClusterSettings, nil)
}
