package fakevirt

import "context"

// AwaitOperation returns once the current operation on a guest has ended, like any query that needs libvirt's job.
func (h *Host) AwaitOperation(ctx context.Context, name string) error {
	return failed("", h.withGuest(ctx, name, func() error { return nil }))
}
