package deps

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/engine/activation"
)

// Locks queries and transfers the locks of all hosts.
type Locks interface {
	Show(ctx context.Context, volume string) (api.Lock, error)
	Lease(ctx context.Context, volume string) (api.Lock, error)
	Where(ctx context.Context, volume, op, on string) (api.Endpoint, error)
	Holder(ctx context.Context, volume string) string
	HeldByOthers(ctx context.Context, v model.Volume, host string) bool
	Transfer(ctx context.Context, req api.TransferRequest, by string) (api.TransferResult, error)
}

// LeftByExecutor returns nil if the executor of a command does not hold a volume, and so is not writing to it. A guest
// may have started with the volume on another host since.
func (d Deps) LeftByExecutor(ctx context.Context, c command.Command, v model.Volume) error {
	err := d.Engine.Free(ctx, activation.Work{Key: c.Key}, v, model.RoleWritable)
	if err != nil && d.Locks.HeldByOthers(ctx, v, c.Executor) {
		return nil
	}
	return err
}

// UnlessRetained returns the result of checking that a volume is free, or nil if other hosts only retain it: they
// release it for Acquire. It is for commands that run on the host of a guest instead of the holder of a volume.
func (d Deps) UnlessRetained(ctx context.Context, v model.Volume, refusal error) error {
	if api.KindOf(refusal) != api.KindHeld {
		return refusal
	}
	lock, err := d.Locks.Show(ctx, v.Name())
	if err != nil || len(lock.Hosts) == 0 || slices.ContainsFunc(lock.Hosts, func(h api.LockHost) bool { return h.Use != api.UseRetained }) {
		return refusal
	}
	return nil
}

// TransferReason describes a lock transfer for a plan, or returns why it is not possible.
func TransferReason(lock api.Lock, to string) (string, error) {
	if lock.Known == api.KnownUnknown {
		return "", Undetermined("cannot determine which host holds %s: %s", lock.Volume, lock.Problem)
	}
	var from []string
	for _, h := range lock.Hosts {
		if h.Mode == string(model.ModeOff) {
			continue
		}
		if h.Use == api.UseGuest && h.Host != to {
			return "", InUse("guest %s is running with %s on %s; move the guest instead: %s",
				strings.Join(h.Guests, ", "), lock.Volume, h.Host, api.Advise("virtlvm guest move %s --to-host %s", h.Guests[0], to))
		}
		from = append(from, h.Host)
	}
	switch {
	case len(from) == 0:
		return fmt.Sprintf("same volume group; the lock is free and %s acquires it", to), nil
	case len(from) == 1 && from[0] == to:
		return fmt.Sprintf("same volume group; %s already holds the lock", to), nil
	}
	return fmt.Sprintf("same volume group; only the lock is transferred from %s to %s", strings.Join(from, ", "), to), nil
}

// TransferLock moves a volume's lock to another host on behalf of a command.
func (d Deps) TransferLock(ctx context.Context, c command.Command, volume, to string) error {
	r, err := d.Locks.Transfer(ctx, api.TransferRequest{Volumes: []string{volume}, To: to}, fmt.Sprintf("command %s, %s", c.Key, c.Cause))
	if err == nil && len(r.Volumes) == 1 && r.Volumes[0].Error != nil {
		return r.Volumes[0].Error
	}
	return err
}
