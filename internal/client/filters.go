package client

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

// getFiltered is get with further parameters that only save work. Release 0.6.0 refuses them, and is then asked without them, so the
// caller must filter the answer too.
func getFiltered[T any](ctx context.Context, c *Client, route string, query, filter url.Values) (T, error) {
	maps.Copy(filter, query)
	answer, err := get[T](ctx, c, route, filter)
	if api.KindOf(err) == api.KindBadRequest && strings.Contains(err.Error(), "unknown query parameter") {
		return get[T](ctx, c, route, query)
	}
	return answer, err
}

func queryOf(f api.GuestFilter) url.Values {
	query := url.Values{"tag": f.Tags}
	if f.Guest != "" {
		query.Set("guest", f.Guest)
	}
	return query
}

// DirectoryOf is GuestDirectory for some guests.
func (c *Client) DirectoryOf(ctx context.Context, f api.GuestFilter) (api.GuestDirectory, error) {
	all, err := getFiltered[api.GuestDirectory](ctx, c, api.RouteGuestDirectory, nil, queryOf(f))
	return f.Entries(all), err
}

// ClusterGuestsOf is ClusterGuests for the guests with a name or a UUID.
func (c *Client) ClusterGuestsOf(ctx context.Context, guest string) (api.ClusterGuests, error) {
	f := api.GuestFilter{Guest: guest}
	all, err := getFiltered[api.ClusterGuests](ctx, c, api.RouteClusterGuests, nil, queryOf(f))
	return f.Guests(all), err
}

// GuestsOf is Guests for those with a name or a UUID.
func (c *Client) GuestsOf(ctx context.Context, guest string) ([]api.Guest, error) {
	f := api.GuestFilter{Guest: guest}
	all, err := getFiltered[[]api.Guest](ctx, c, api.RouteGuests, nil, queryOf(f))
	return slices.DeleteFunc(all, func(g api.Guest) bool { return !f.Names(g.Name, g.UUID) }), err
}

// BackupStatusOf is BackupStatus for the guests with a name or a UUID, or for all if that is empty.
func (c *Client) BackupStatusOf(ctx context.Context, guest string) ([]api.BackupStatus, error) {
	f := api.GuestFilter{Guest: guest}
	all, err := getFiltered[[]api.BackupStatus](ctx, c, api.RouteBackupStatus, nil, queryOf(f))
	return slices.DeleteFunc(all, func(s api.BackupStatus) bool { return !f.Names(s.Guest, s.UUID) }), err
}

// SelectVolumes lists at least the volumes that a filter selects.
func (c *Client) SelectVolumes(ctx context.Context, f api.VolumeFilter) ([]api.Volume, error) {
	query := url.Values{}
	if f.VG != "" {
		query.Set("vg", f.VG)
	}
	if f.Purposes {
		query.Set("purposes", "true")
	}
	filter := url.Values{}
	if f.Brief {
		filter.Set("brief", "true")
	}
	if f.GuestUUID != "" {
		filter.Set("guest_uuid", f.GuestUUID)
	}
	return getFiltered[[]api.Volume](ctx, c, api.RouteVolumes, query, filter)
}
