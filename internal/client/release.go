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
	if !v.Has(api.FeatureSafeDefaults) {
		d.previous.Store(&v)
	}
	d.unchecked.Store(false)
	return nil
}

// adapt keeps a daemon with release 0.5.0 from silently taking a request for another. It spells out the defaults, and passes
// any remaining difference to api.Warn.
func (d *pool) adapt(ctx context.Context, req *api.CommandRequest) error {
	if err := d.checkRelease(ctx); err != nil {
		return err
	}
	daemon := d.previous.Load()
	if daemon == nil {
		return nil
	}
	if explicit := api.SpellOut(req.Kind, req.Args); explicit != nil {
		req.Args = explicit
	}
	if w, differs := api.FormerMeaning(daemon.Host, req.Kind, req.Args); differs {
		api.Warn(ctx, w.Code, w.Host, "%s", w.Message)
	}
	return nil
}
