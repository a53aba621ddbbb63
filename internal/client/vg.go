package client

import (
	"context"

	"virtlvm/internal/api"
)

// VolumeGroups lists the managed VGs with their LUNs.
func (c *Client) VolumeGroups(ctx context.Context) ([]api.VolumeGroup, error) {
	return get[[]api.VolumeGroup](ctx, c, api.RouteVolumeGroups, nil)
}
