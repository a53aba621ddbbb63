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

// Space shows what the managed VGs hold, and what can be freed.
func (c *Client) Space(ctx context.Context) ([]api.VGSpace, error) {
	return get[[]api.VGSpace](ctx, c, api.RouteSpace, nil)
}

// VolumesWithPurposes is Volumes with the purpose and the guest of each.
func (c *Client) VolumesWithPurposes(ctx context.Context, vg string) ([]api.Volume, error) {
	return c.SelectVolumes(ctx, api.VolumeFilter{VG: vg, Purposes: true})
}
