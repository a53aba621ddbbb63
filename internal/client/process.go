package client

import (
	"context"

	"virtlvm/internal/api"
)

// HoldForProcess activates volumes until the calling process exits.
func (c *Client) HoldForProcess(ctx context.Context, req api.ProcessHoldRequest) (api.Command, error) {
	return post[api.Command](ctx, c, api.RouteProcessHold, req)
}

// ReleaseProcess waits for the release of the volumes of a process that has exited.
func (c *Client) ReleaseProcess(ctx context.Context, pid int) (api.ProcessRelease, error) {
	return post[api.ProcessRelease](ctx, c, api.RouteProcessRelease, api.ProcessReleaseRequest{PID: pid})
}
