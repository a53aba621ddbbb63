package fakevirt

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"libvirt.org/go/libvirtxml"
)

// onDest runs fn on the destination's guest, if it still exists and has the job.
func (m *migration) onDest(ctx context.Context, fn func() error) error {
	return m.dst.withGuest(ctx, m.name, func() error {
		if err := m.dst.still(ctx, &m.in, migrationIn); err != nil {
			return err
		}
		return fn()
	})
}

// finish is Finish on the destination (qemuMigrationDstFinish) after a successful Perform.
func (m *migration) finish(ctx, work context.Context) error {
	err := m.onDest(work, func() error {
		err := m.takeOver(work)
		if err != nil {
			return errors.Join(err, m.dst.end(work, &m.in, reasonFailed))
		}
		return nil
	})
	if err != nil {
		return err
	}
	if m.o.PostCopy {
		switch err := m.step(ctx, StepPostCopy); {
		case errors.Is(err, ErrClientGone):
			m.late = err // both hosts continue without the client
		case err != nil:
			return errors.Join(err, others(m.onDest(work, func() error {
				m.in.Reason = reasonPostCopyFailed
				m.arrived(phasePostCopy)
				return m.dst.writeStatus(m.in)
			})))
		}
	}
	return m.onDest(work, func() error {
		if m.in.State == "running" {
			m.in.Reason = "migrated"
		}
		m.in.Job = jobNone
		return m.dst.writeStatus(m.in)
	})
}

// takeOver stores the definition and starts the CPUs.
func (m *migration) takeOver(ctx context.Context) error {
	m.arrived(phaseFinish)
	if err := m.dst.writeStatus(m.in); err != nil {
		return err
	}
	if m.o.Persistent {
		// The source's own definition, which the hook has not seen.
		def, err := m.src.definition(m.name)
		if errors.Is(err, errNotFound) {
			def, err = m.src.migratable(m.out.Domain), nil
		}
		if err == nil {
			err = replaceDomain(&def, m.o.PersistentXML)
		}
		if err != nil {
			return err
		}
		if err := m.dst.keep(def, m.name); err != nil {
			return err
		}
	}
	if m.beforeResume != nil {
		return m.beforeResume
	}
	paused := m.o.Suspend || m.paused
	if !paused {
		if err := m.dst.lockResume(ctx, &m.in); err != nil {
			return err
		}
	}
	if m.inResume != nil {
		return errors.Join(m.inResume, m.dst.lock(ctx, &m.in, LockCall{Op: LockRelease}))
	}
	if err := m.up.qemu.Continue(!paused); err != nil {
		return fmt.Errorf("internal error: resume operation failed: %w", err)
	}
	switch {
	case paused:
		m.in.State, m.in.Reason = "paused", "user"
	case m.o.PostCopy:
		m.in.State, m.in.Reason = "running", reasonPostCopy
	default:
		m.in.State, m.in.Reason = "running", "migrated"
	}
	return m.dst.writeStatus(m.in)
}

// keep stores dom as a persistent definition.
func (h *Host) keep(dom *libvirtxml.Domain, name string) error {
	def := h.o.Documents.clone(dom)
	def.Name, def.ID = name, nil
	return writeFile(filepath.Join(h.definitions(), name+".xml"), h.xmlOf(def))
}

// finishCancelled is Finish after a Perform that has failed.
func (m *migration) finishCancelled(ctx context.Context) error {
	return others(m.onDest(ctx, func() error {
		m.arrived(phaseFinish)
		return errors.Join(m.dst.writeStatus(m.in), m.dst.end(ctx, &m.in, reasonFailed))
	}))
}

// offline copies the definition as the hook has filtered it. It runs Begin, Prepare, Finish and Confirm without a QEMU.
func (m *migration) offline(ctx, work context.Context) error {
	err := m.hookMigrate(work)
	if err == nil {
		err = m.step(ctx, StepMigrateHook)
	}
	if errors.Is(err, ErrClientGone) {
		return errors.Join(err, m.forget(work))
	}
	if err == nil {
		err = m.sameHost()
	}
	if err == nil {
		err = m.dst.withGuest(work, m.name, func() error {
			if err := m.dst.addable(work, m.xml); err != nil {
				return err
			}
			return m.dst.keep(m.xml, m.name)
		})
	}
	if err != nil {
		return m.cancel(work, err)
	}
	if err := m.giveUp(work, phaseConfirm); err != nil {
		return err
	}
	if m.o.UndefineSource && !m.active {
		if err := m.undefine(); err != nil {
			return err
		}
	}
	m.note(m.step(ctx, StepDone))
	return m.late
}

// ConnectionLost simulates the keepalive timeout of the client of an incoming migration. It destroys the guest unless
// Finish has completed.
func (h *Host) ConnectionLost(ctx context.Context, name string) error {
	return failed("", h.withGuest(ctx, name, func() error {
		if h.dead() {
			return nil
		}
		if err := h.notice(ctx, name); err != nil {
			return err
		}
		s, found, err := h.readStatus(name)
		if err != nil || !found {
			return err
		}
		if kind, phase := s.async(); kind != migrationIn || phase != phasePrepare {
			return nil
		}
		return h.terminate(ctx, &s, jobDestroy, reasonDestroyed)
	}))
}
