package client

import (
	"context"
	"net/url"

	"virtlvm/internal/api"
)

// GuestDirectory lists the guests that run or are defined on any host.
func (c *Client) GuestDirectory(ctx context.Context) (api.GuestDirectory, error) {
	return get[api.GuestDirectory](ctx, c, api.RouteGuestDirectory, nil)
}

// ClusterGuests lists each guest of the cluster once, with its host, registration and restart status.
func (c *Client) ClusterGuests(ctx context.Context) (api.ClusterGuests, error) {
	return get[api.ClusterGuests](ctx, c, api.RouteClusterGuests, nil)
}

// GuestAddresses lists the IP addresses of a guest.
func (c *Client) GuestAddresses(ctx context.Context, guest string) ([]api.GuestAddress, error) {
	return get[[]api.GuestAddress](ctx, c, api.RouteGuestAddresses, url.Values{"guest": {guest}})
}

// GuestResources describes the CPUs, memory and disks of the guests with a name.
func (c *Client) GuestResources(ctx context.Context, guest string) ([]api.GuestResources, error) {
	return get[[]api.GuestResources](ctx, c, api.RouteGuestResources, url.Values{"guest": {guest}})
}

// GuestDisk returns the current drive of a guest with a target.
func (c *Client) GuestDisk(ctx context.Context, guest, target string) (api.GuestDrive, error) {
	return get[api.GuestDrive](ctx, c, api.RouteGuestDisk, url.Values{"guest": {guest}, "target": {target}})
}

// Capacity describes the memory of the live hosts.
func (c *Client) Capacity(ctx context.Context) ([]api.HostCapacity, error) {
	return get[[]api.HostCapacity](ctx, c, api.RouteCapacity, nil)
}

// Networks lists the networks to which a guest can be connected.
func (c *Client) Networks(ctx context.Context) ([]string, error) {
	return get[[]string](ctx, c, api.RouteNetworks, nil)
}
