package client

import (
	"context"

	"virtlvm/internal/api"
)

// VolumeGroups lists the managed VGs with their LUNs.
func (c *Client) VolumeGroups(ctx context.Context) ([]api.VolumeGroup, error) {
	return get[[]api.VolumeGroup](ctx, c, api.RouteVolumeGroups, nil)
}

// VGRecovery examines a VG whose metadata may have been overwritten.
func (c *Client) VGRecovery(ctx context.Context, q api.VGRecoveryRequest) (api.VGRecovery, error) {
	return post[api.VGRecovery](ctx, c, api.RouteVGRecovery, q)
}
