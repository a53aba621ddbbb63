package deps

import (
	"context"

	"virtlvm/internal/api"
)

// Require returns an error of kind unsupported if a host lacks a feature, and another one if it cannot be asked. An empty
// host is this one.
func (d Deps) Require(ctx context.Context, feature, host string) error {
	if host == "" || host == d.Host {
		return nil
	}
	var hello api.Hello
	if err := d.Peers.Call(ctx, host, api.RoutePeerHello, struct{}{}, &hello); err != nil || hello.Version.Has(feature) {
		return err
	}
	return Unsupported("virtlvm %s on %s lacks the feature %s; upgrade it", hello.Version.Version, host, feature)
}
