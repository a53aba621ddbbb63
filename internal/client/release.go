package client

import (
	"cmp"
	"context"
	"net/http"

	"virtlvm/internal/api"
)

// checkRelease refuses a daemon that is earlier than api.OldestPeer, whose answers this release would misread. It asks until
// one has passed.
func (d *pool) checkRelease(ctx context.Context) error {
	if !d.unchecked.Load() {
		return nil
	}
	v, err := roundTrip[api.Version](ctx, d, http.MethodGet, api.RouteVersion, nil, nil, nil)
	if err != nil {
		return err
	}
	if err := v.CheckRelease(cmp.Or(v.Host, "this host")); err != nil {
		return api.WrapError(api.KindUnsupported, err.Error()+", or restart virtlvmd if you have", err)
	}
	d.unchecked.Store(false)
	return nil
}
