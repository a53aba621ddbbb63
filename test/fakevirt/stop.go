package fakevirt

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Destroy stops a guest immediately, like `virsh destroy`. The error is *Error.
func (h *Host) Destroy(ctx context.Context, name string) error {
	return failed(fmt.Sprintf("Failed to destroy domain '%s'", name), h.stop(ctx, name, reasonDestroyed))
}

// Save stops a guest as `virsh save` does. The error is *Error.
func (h *Host) Save(ctx context.Context, name string) error {
	return failed(fmt.Sprintf("Failed to save domain '%s'", name), h.stop(ctx, name, reasonSaved))
}

// Shutdown stops a guest as if its operating system had completed a `virsh shutdown`. The error is *Error.
func (h *Host) Shutdown(ctx context.Context, name string) error {
	return failed(fmt.Sprintf("Failed to shutdown domain '%s'", name), h.stop(ctx, name, reasonShutdown))
}

func (h *Host) stop(ctx context.Context, name, why string) error {
	return h.withGuest(ctx, name, func() error {
		s, err := h.running(ctx, name)
		if err != nil {
			return err
		}
		return h.terminate(ctx, s, destroying(s.Job), why)
	})
}

// terminate stops a guest under its own job, outside a start or a migration.
func (h *Host) terminate(ctx context.Context, s *status, job, why string) error {
	s.Job = job
	if err := h.writeStatus(*s); err != nil {
		return err
	}
	if err := h.kill(s, false); err != nil {
		return err
	}
	// QEMU emits SHUTDOWN when it receives SIGTERM.
	s.State, s.Reason = "shutdown", "unknown"
	if err := h.writeStatus(*s); err != nil {
		return err
	}
	return h.end(ctx, s, why)
}

// Crash kills a guest's QEMU and lets libvirt notice. The error is *Error.
func (h *Host) Crash(ctx context.Context, name string) error {
	return failed(fmt.Sprintf("Failed to crash domain '%s'", name), h.withGuest(ctx, name, func() error {
		s, err := h.running(ctx, name)
		if err != nil {
			return err
		}
		if err := errors.Join(h.kill(s, true), h.LoseUnflushed(name)); err != nil {
			return err
		}
		return h.notice(ctx, name)
	}))
}

// KillQEMU kills a guest's QEMU without libvirt noticing, so the status file remains. See Notice.
func (h *Host) KillQEMU(ctx context.Context, name string) error {
	return failed("", h.withGuest(ctx, name, func() error {
		s, err := h.running(ctx, name)
		if err != nil {
			return err
		}
		return errors.Join(h.kill(s, true), h.LoseUnflushed(name))
	}))
}

// Notice makes libvirt process the exit of a guest's QEMU, if it has exited.
func (h *Host) Notice(ctx context.Context, name string) error {
	return failed("", h.withGuest(ctx, name, func() error { return h.notice(ctx, name) }))
}

func (h *Host) notice(ctx context.Context, name string) error {
	if h.hasQEMU(name) {
		return nil
	}
	s, found, err := h.readStatus(name)
	if err != nil || !found || h.o.Launcher.Alive(s.PID, s.Domain.UUID) {
		return err
	}
	s.Job = destroying(s.Job)
	if err := h.writeStatus(s); err != nil {
		return err
	}
	return h.end(ctx, &s, reasonCrashed)
}

// Reconnect simulates a restart of libvirtd. It recovers migrations (see recoverJob), and calls the `reconnect` hook
// for every running guest. Like libvirt, it kills a guest whose hook fails.
func (h *Host) Reconnect(ctx context.Context) error {
	guests, err := h.List()
	if err != nil {
		return failed("", err)
	}
	var errs []error
	for _, g := range guests {
		errs = append(errs, h.withGuest(ctx, g.Name, func() error {
			if err := h.notice(ctx, g.Name); err != nil {
				return err
			}
			s, runs, err := h.readStatus(g.Name)
			if err != nil || !runs {
				return err
			}
			if !h.recoverJob(ctx, &s) {
				return h.end(ctx, &s, reasonDaemon)
			}
			if err := h.writeStatus(s); err != nil {
				return err
			}
			if err := h.hook(ctx, g.Name, "reconnect", "begin", "-", h.xmlOf(s.Domain)); err != nil {
				return errors.Join(err, h.end(ctx, &s, reasonDaemon))
			}
			return nil
		}))
	}
	return failed("", errors.Join(errs...))
}

// running returns the status of a running guest, or libvirt's error for a stopped one.
func (h *Host) running(ctx context.Context, name string) (*status, error) {
	if err := h.notice(ctx, name); err != nil {
		return nil, err
	}
	s, found, err := h.readStatus(name)
	if err != nil {
		return nil, err
	}
	if !found {
		if _, err := h.definition(name); err != nil {
			return nil, err
		}
		return nil, errors.New("Requested operation is not valid: domain is not running") //nolint:staticcheck // libvirt's words
	}
	return &s, nil
}

// kill stops a QEMU, and removes the markers of its open disks.
func (h *Host) kill(s *status, force bool) error {
	if err := h.o.Launcher.End(s.PID, s.Domain.UUID, force); err != nil {
		return err
	}
	markers, err := filepath.Glob(filepath.Join(escapeGlob(h.o.Root), "open/*", strconv.Itoa(s.PID)))
	if err != nil {
		return err
	}
	for _, m := range markers {
		if err := os.Remove(m); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

func escapeGlob(path string) string {
	return strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`).Replace(path)
}

// Guest is a guest as `virsh list --all` shows it.
type Guest struct {
	Name, UUID string
	ID         int    // 0: not running
	State      string // libvirt's word in the status file, or "shut off"
	PID        int
}

// List returns all guests, including transient ones, sorted by name.
func (h *Host) List() ([]Guest, error) {
	names, err := h.defined()
	if err != nil {
		return nil, fmt.Errorf("cannot list domains: %w", err)
	}
	running, err := namesIn(h.o.RunDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot list domains: %w", err)
	}
	slices.Sort(running)
	names = append(names, running...)
	slices.Sort(names)
	var guests []Guest
	for _, name := range slices.Compact(names) {
		describe := h.identify
		if _, isRunning := slices.BinarySearch(running, name); isRunning {
			describe = h.identifyRunning
		}
		switch g, err := describe(name); {
		case err == nil:
			guests = append(guests, g)
		case !errors.Is(err, errNotFound): // ignore a guest that has disappeared meanwhile
			return nil, err
		}
	}
	return guests, nil
}
