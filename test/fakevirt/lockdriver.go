package fakevirt

import (
	"context"
	"fmt"

	"virtlvm/internal/libvirt/gate"
)

// Operations of libvirt's lock driver.
const (
	LockLaunch  = "launch"  // QEMU is about to be executed
	LockAcquire = "acquire" // the CPUs are about to start, or QEMU to get a writable image
	LockRelease = "release" // the CPUs have stopped, but the status file does not say so yet
)

// LockCall is one call of libvirt's lock driver.
type LockCall struct {
	Op, Guest, UUID string
	PID             int
	Path            string
	Shared          bool
}

// GateDriver returns a lock driver that calls the real gate.
func GateDriver(g *gate.Gate) func(context.Context, LockCall) error {
	return func(ctx context.Context, call LockCall) error {
		guest := gate.Guest{Name: call.Guest, UUID: call.UUID, PID: call.PID}
		switch call.Op {
		case LockLaunch:
			g.Launched(guest)
		case LockRelease:
			g.Release(guest)
		case LockAcquire:
			if err := g.Acquire(ctx, guest, gate.Image{Path: call.Path, Shared: call.Shared}); err != nil {
				return fmt.Errorf("virtlvm: %w", err)
			}
		}
		return nil
	}
}

// ImageLocks implements gate.QEMU for guests that hold no real locks, and whose libvirt never reactivates their images.
type ImageLocks struct {
	Host *Host // if nil, all images count as active
}

// ImagesActive implements gate.QEMU.
func (l ImageLocks) ImagesActive(guest gate.Guest) (bool, error) {
	if l.Host == nil {
		return true, nil
	}
	state, _, err := l.Host.RunState(guest.Name)
	return state != "postmigrate", err
}

// KeepInactive implements gate.QEMU.
func (ImageLocks) KeepInactive(gate.Guest) (release func(), _ error) { return nil, nil }

// SleepingCPUs implements gate.QEMU. The guests have no threads, and their status files are always true.
func (ImageLocks) SleepingCPUs(gate.Guest) (string, error) { return "asleep", nil }

// lock calls the lock driver, if the host has one.
func (h *Host) lock(ctx context.Context, s *status, call LockCall) error {
	if h.o.LockDriver == nil {
		return nil
	}
	call.Guest = s.Domain.Name
	call.UUID = s.Domain.UUID
	call.PID = s.PID
	err := h.o.LockDriver(ctx, call)
	if h.dead() {
		return ErrHostGone
	}
	return err
}

// lockImage asks for a writable image, like virDomainLockImageAttach.
func (h *Host) lockImage(ctx context.Context, s *status, path string, shared bool) error {
	return h.lock(ctx, s, LockCall{Op: LockAcquire, Path: path, Shared: shared})
}

// lockResume asks before the CPUs start, like virDomainLockProcessResume. The first writable disk stands for all.
func (h *Host) lockResume(ctx context.Context, s *status) error {
	for _, disk := range disksOf(s.Domain) {
		if disk.ReadOnly != nil || disk.Device == "cdrom" || disk.Source == nil {
			continue
		}
		shared := disk.Shareable != nil
		switch source := disk.Source; {
		case source.Block != nil:
			return h.lockImage(ctx, s, source.Block.Dev, shared)
		case source.File != nil:
			return h.lockImage(ctx, s, source.File.File, shared)
		case source.Volume != nil:
			return h.lockImage(ctx, s, "", shared)
		}
	}
	return nil
}
