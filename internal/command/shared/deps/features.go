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
	return api.Require(ctx, d.Peers, host, feature)
}
