package fakevirt

import (
	"context"
	"errors"
	"fmt"
	"os"

	"libvirt.org/go/libvirtxml"
)

// Reasons of libvirt's `release` hook (virDomainShutoffReason).
const (
	reasonShutdown  = "shutdown"
	reasonDestroyed = "destroyed"
	reasonCrashed   = "crashed"
	reasonFailed    = "failed"
	reasonMigrated  = "migrated"
	reasonDaemon    = "daemon"
	reasonSaved     = "saved"
)

// Start starts a defined guest, as `virsh start`. The error is *Error.
func (h *Host) Start(ctx context.Context, name string) error {
	return failed(fmt.Sprintf("Failed to start domain '%s'", name), h.boot(ctx, name, false))
}

// Restore starts a guest that Save has stopped, like `virsh restore`, which begins with an additional hook call. The
// error is *Error.
func (h *Host) Restore(ctx context.Context, name string) error {
	return failed("Failed to restore domain from "+name, h.boot(ctx, name, true))
}

func (h *Host) boot(ctx context.Context, name string, saved bool) error {
	return h.bootFrom(ctx, name, saved, nil)
}

// bootFrom is boot with the guest of an Image, unless that is nil.
func (h *Host) bootFrom(ctx context.Context, name string, saved bool, from *libvirtxml.Domain) error {
	return h.withGuest(ctx, name, func() error {
		// libvirt would already have noticed the exit of an earlier QEMU.
		if err := h.notice(ctx, name); err != nil {
			return err
		}
		s, runs, err := h.readStatus(name)
		if err != nil {
			return err
		}
		if kind, _ := s.async(); h.arriving(name) || kind == migrationIn {
			return errBusy
		}
		if runs {
			return errors.New("Requested operation is not valid: domain is already running") //nolint:staticcheck // libvirt's words
		}
		dom, err := h.definition(name)
		if err != nil {
			return err
		}
		id, err := h.nextID()
		if err != nil {
			return err
		}
		image := h.savedDomain(name)
		if from != nil {
			dom, image = from, nil
		} else if image != nil {
			dom = image
		} else if err := validate(dom); err != nil {
			return err
		}
		if saved || image != nil {
			if err := h.hook(ctx, name, "restore", "begin", "-", h.xmlOf(dom)); err != nil {
				return err
			}
		}
		dom.ID = &id
		s = status{State: "paused", Reason: "starting up", Job: jobStart, Domain: dom}
		if err := h.launch(ctx, &s, saved || image != nil); err != nil {
			return errors.Join(err, h.end(ctx, &s, reasonFailed))
		}
		if image != nil {
			return os.Remove(h.savePath(name))
		}
		return nil
	})
}

// launch takes a guest from its definition to running CPUs. It records its progress in s, for the clean-up after a
// failure.
func (h *Host) launch(ctx context.Context, s *status, restores bool) error {
	u := &startup{h: h, s: s, restores: restores}
	for _, stage := range []func(context.Context) error{u.prepare, u.start, u.exec, u.started} {
		if err := stage(ctx); err != nil {
			return err
		}
	}
	s.Job = jobNone
	return h.writeStatus(*s)
}

// startup is a guest that is starting. Its methods are the stages, in order.
type startup struct {
	h        *Host
	s        *status
	incoming bool // QEMU waits for a migration, its CPUs do not run
	restores bool // from saved memory
	disks    []Disk
	qemu     QEMU
}

func (u *startup) hook(ctx context.Context, op string) error {
	return u.h.hook(ctx, u.s.Domain.Name, op, "begin", "-", u.h.xmlOf(u.s.Domain))
}

func (u *startup) prepare(ctx context.Context) error {
	origin := *u.s.Domain
	origin.ID = nil
	if err := writeFile(u.h.originPath(origin.Name), u.h.xmlOf(&origin)); err != nil {
		return err
	}
	if u.h.o.IgnoredReboot {
		s := *u.s
		s.State, s.Reason, s.Job = "shutoff", "crashed", jobNone
		if err := u.h.writeStatus(s); err != nil {
			return err
		}
	}
	return u.hook(ctx, "prepare")
}

func (u *startup) start(ctx context.Context) error {
	var err error
	if u.disks, err = u.h.probe(u.s.Domain); err != nil {
		return err
	}
	live(u.s.Domain)
	return u.hook(ctx, "start")
}

// exec launches QEMU, which opens its disks.
func (u *startup) exec(context.Context) error {
	h, s := u.h, u.s
	err := h.writeStatus(*s) // with the taint flags, but without a process
	if err != nil {
		return err
	}
	u.qemu, err = h.o.Launcher.Launch(Spec{
		Name: s.Domain.Name, UUID: s.Domain.UUID, Host: h.o.Name, Root: h.o.Root, Disks: u.disks, Incoming: u.incoming,
	})
	if err != nil {
		return err
	}
	s.PID = u.qemu.PID()
	if err := h.writeStatus(*s); err != nil {
		return err
	}
	if err := u.qemu.Run(); err != nil {
		return fmt.Errorf("internal error: process exited while connecting to monitor: %w", err)
	}
	s.State, s.Reason = "running", "booted"
	if u.restores {
		s.Reason = "restored"
	}
	if u.incoming {
		s.State, s.Reason = "paused", "migration"
	}
	return h.writeStatus(*s)
}

func (u *startup) started(ctx context.Context) error { return u.hook(ctx, "started") }

// end stops a guest in any state, like qemuProcessStop in libvirt. It ignores the results of the hooks.
func (h *Host) end(ctx context.Context, s *status, why string) error {
	return h.endWith(ctx, s, why, func() {})
}

// endWith is end, and calls between after QEMU has exited and before the status file is removed.
func (h *Host) endWith(ctx context.Context, s *status, why string, between func()) error {
	name := s.Domain.Name
	if s.PID != 0 {
		if err := h.kill(s, true); err != nil {
			return err
		}
	}
	h.ended(s.Domain)
	_ = h.hook(ctx, name, "stopped", "end", "-", h.xmlOf(s.Domain))
	between()
	if err := h.removeStatus(name); err != nil {
		return err
	}
	released(s.Domain)
	_ = h.hook(ctx, name, "release", "end", why, h.xmlOf(s.Domain))
	return nil
}
