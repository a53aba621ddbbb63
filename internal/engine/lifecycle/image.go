package lifecycle

import (
	"context"

	"virtlvm/internal/api"
)

// admitImage decides whether a running guest may write the image call.Extra. It must not call libvirt.
func (hk *Hooks) admitImage(ctx context.Context, _ api.HookCall) error {
	return hk.Signals.AwaitReady(ctx)
}
