package managedlv

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
)

// Locking determines who holds a volume, and with that on which host a command for it runs.
type Locking struct {
	Host   string
	Engine interface {
		Finder
		Describe(ctx context.Context, v model.Volume, format string) storage.Volume
		HoldsBy(owner string) []model.Hold
		StateOf(ctx context.Context, v model.Volume) (model.Actual, error)
		Free(ctx context.Context, w activation.Owner, v model.Volume, role model.Role) error
		Retag(ctx context.Context, w activation.Owner, v model.Volume, add, del []string) error
	}
	Locks interface {
		Show(ctx context.Context, volume string) (api.Lock, error)
		Where(ctx context.Context, volume, op, on string) (api.Endpoint, error)
		HeldByOthers(ctx context.Context, v model.Volume, host string) bool
		Transfer(ctx context.Context, req api.TransferRequest, by string) (api.TransferResult, error)
	}
}

// Holds reports whether the command has held a volume without interruption. Holds do not survive a reboot.
func (l Locking) Holds(w activation.Owner, v model.Volume) bool {
	return slices.ContainsFunc(l.Engine.HoldsBy(model.CommandOwner(w.Key, w.Guest)), func(h model.Hold) bool {
		return h.Volume == v.ID && h.Phase == model.PhaseHeld
	})
}

// HeldExclusively is like Holds, and also verifies that the exclusive lock is still in place.
func (l Locking) HeldExclusively(ctx context.Context, w activation.Owner, v model.Volume) (bool, error) {
	actual, err := l.Engine.StateOf(ctx, v)
	if err != nil {
		return false, err
	}
	return l.Holds(w, v) && actual.Is(model.ModeEX), nil
}

// WrittenSinceNote returns a note if the command no longer holds a volume that it completed before a reboot.
func (l Locking) WrittenSinceNote(w activation.Owner, v model.Volume) api.Text {
	if l.Holds(w, v) {
		return api.Text{}
	}
	return api.Textf("it may have been modified since")
}

// LeftByExecutor returns nil if the executor of a command does not hold a volume, and so is not writing to it. A guest
// may have started with the volume on another host since.
func (l Locking) LeftByExecutor(ctx context.Context, c command.Command, v model.Volume) error {
	err := l.Engine.Free(ctx, activation.Owner{Key: c.Key}, v, model.RoleWritable)
	if err != nil && l.Locks.HeldByOthers(ctx, v, c.Executor) {
		return nil
	}
	return err
}

// UnlessRetained returns the result of checking that a volume is free, or nil if other hosts only retain it: they
// release it for Acquire. It is for commands that run on the host of a guest instead of the holder of a volume.
func (l Locking) UnlessRetained(ctx context.Context, v model.Volume, refusal error) error {
	if api.KindOf(refusal) != api.KindHeld {
		return refusal
	}
	lock, err := l.Locks.Show(ctx, v.Name())
	isUser := func(h api.LockHost) bool { return h.Use != api.UseRetained }
	if err != nil || len(lock.Hosts) == 0 || slices.ContainsFunc(lock.Hosts, isUser) {
		return refusal
	}
	return nil
}

// ConfirmReference follows a new reference to a volume in a definition or an overlay. It fails if a deletion that has missed
// the reference has removed the volume, or still could; see decision 71.
func (l Locking) ConfirmReference(ctx context.Context, w activation.Owner, name string, id model.VolumeID) error {
	view.Refresh(ctx)
	v, err := LookupPlanned(ctx, l.Engine, name, id)
	isUndeletable := v.Template() && !v.FormerTemplate()
	if err != nil || isUndeletable {
		return err
	}
	if record.Locked(l.Engine.Free(ctx, w, v, model.RoleReadOnly)) && !l.Holds(w, v) {
		lock, unread := l.Locks.Show(ctx, name)
		tolerate.Log(ctx, "determine who has locked a volume", unread) // a deletion needs an answer from this host too
		if slices.ContainsFunc(lock.Hosts, func(h api.LockHost) bool { return h.Use == api.UseCommand }) {
			return refuse.InUse("another command has locked %s exclusively; wait for it, and repeat this one", name)
		}
	}
	tag := []string{model.TagReferenced}
	err = errors.Join(l.Engine.Retag(ctx, w, v, tag, nil), l.Engine.Retag(ctx, w, v, nil, tag))
	if inventory.IsGone(err) || kind.IsTransient(ctx, err) {
		return err
	}
	return nil // the VG cannot be changed, or another command has changed the tag at the same time
}

// TransferReason describes a lock transfer for a plan, or returns why it is not possible.
func TransferReason(lock api.Lock, to string) (string, error) {
	if lock.Known == api.KnownUnknown {
		return "", refuse.Undetermined("cannot determine which host holds %s: %s", lock.Volume, lock.Problem)
	}
	var from []string
	for _, h := range lock.Hosts {
		if h.Mode == string(model.ModeOff) {
			continue
		}
		if h.Use == api.UseGuest && h.Host != to {
			return "", refuse.InUse("guest %s is running with %s on %s; move the guest instead: %s",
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
func (l Locking) TransferLock(ctx context.Context, c command.Command, volume, to string) error {
	by := fmt.Sprintf("command %s, %s", c.Key, c.Cause)
	result, err := l.Locks.Transfer(ctx, api.TransferRequest{Volumes: []string{volume}, To: to}, by)
	if err != nil {
		return err
	}
	if len(result.Volumes) == 1 && result.Volumes[0].Error != nil {
		return result.Volumes[0].Error
	}
	return nil
}
