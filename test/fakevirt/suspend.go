package fakevirt

import (
	"context"
	"errors"
	"fmt"
)

// Suspend stops a guest's CPUs, as `virsh suspend`. The error is *Error.
func (h *Host) Suspend(ctx context.Context, name string) error {
	return failed(fmt.Sprintf("Failed to suspend domain '%s'", name), h.withGuest(ctx, name, func() error {
		s, err := h.running(ctx, name)
		if err != nil {
			return err
		}
		kind, _ := s.async()
		if kind == migrationIn {
			return errBusy
		}
		if s.State == "paused" {
			return nil
		}
		if err := h.lock(ctx, s, LockCall{Op: LockRelease}); err != nil {
			return err
		}
		s.State, s.Reason = "paused", "user"
		if kind == migrationOut {
			// libvirt treats it as the migration's own pause, which ends with the migration.
			s.Reason = "migration"
		}
		return h.writeStatus(*s)
	}))
}

// Panic simulates a guest crash with `on_crash` preserve. The CPUs stop, QEMU keeps its disks open, and no hook is
// called. The error is *Error.
func (h *Host) Panic(ctx context.Context, name string) error {
	return failed("", h.withGuest(ctx, name, func() error {
		s, err := h.running(ctx, name)
		if err != nil {
			return err
		}
		if kind, _ := s.async(); kind != "" || s.State != "running" {
			return errBusy
		}
		if err := h.lock(ctx, s, LockCall{Op: LockRelease}); err != nil {
			return err
		}
		s.State, s.Reason = "crashed", "panicked"
		return h.writeStatus(*s)
	}))
}

// Resume restarts the CPUs of a paused guest, like `virsh resume`. The error is *Error.
func (h *Host) Resume(ctx context.Context, name string) error {
	return failed(fmt.Sprintf("Failed to resume domain '%s'", name), h.withGuest(ctx, name, func() error {
		s, err := h.running(ctx, name)
		if err != nil {
			return err
		}
		if s.Job != jobNone {
			return errBusy
		}
		if s.State == "running" {
			return errors.New("Requested operation is not valid: domain is already running") //nolint:staticcheck // libvirt's words
		}
		if err := h.lockResume(ctx, s); err != nil {
			return err
		}
		h.transferred.Delete(s.PID)
		s.State, s.Reason = "running", "unpaused"
		return h.writeStatus(*s)
	}))
}
