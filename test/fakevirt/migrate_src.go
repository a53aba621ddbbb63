package fakevirt

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// onSource runs fn on the source's guest, if it still exists and has the job.
func (m *migration) onSource(ctx context.Context, fn func() error) error {
	return m.src.withGuest(ctx, m.name, func() error {
		if err := m.src.still(ctx, &m.out, migrationOut); err != nil {
			return err
		}
		return fn()
	})
}

// perform is Perform on the source, which transfers the memory.
func (m *migration) perform(ctx, work context.Context) error {
	if err := m.onSource(work, func() error { return m.phase(phasePerform) }); err != nil {
		return err
	}
	err := m.step(ctx, StepPerforming)
	if err == nil {
		err = m.moves(work, func() error {
			if m.out.State == "running" {
				m.out.State, m.out.Reason = "paused", "migration"
				if m.o.PostCopy {
					m.out.Reason = reasonPostCopy
				}
			}
			return m.phase(phasePerform)
		})
	}
	if err == nil {
		err = m.step(ctx, StepPaused)
	}
	if err == nil {
		err = m.moves(work, func() error {
			m.src.transferred.Store(m.out.PID, true)
			return m.phase(phasePerformed)
		})
	}
	return err
}

// moves runs fn if both QEMUs still exist.
func (m *migration) moves(ctx context.Context, fn func() error) error {
	return m.onSource(ctx, func() error {
		if m.dst.dead() || !m.dst.o.Launcher.Alive(m.in.PID, m.in.Domain.UUID) {
			return errors.New("operation failed: job 'migration out' failed: Unable to write to socket: Broken pipe")
		}
		return fn()
	})
}

// performFailed cleans up after a Perform that has failed or was never called.
func (m *migration) performFailed(ctx context.Context, cause error) error {
	switch {
	case m.src.dead():
		return ErrHostGone
	case errors.Is(cause, ErrClientGone):
		return errors.Join(cause, m.dst.ConnectionLost(ctx, m.name), m.giveUp(ctx, ""))
	case m.o.P2P:
		// The source has a single job from Begin to Confirm.
		return errors.Join(cause, m.finishCancelled(ctx), m.giveUp(ctx, phaseCancelled))
	}
	return errors.Join(cause, m.giveUp(ctx, ""), m.finishCancelled(ctx))
}

// cancel is Confirm for a migration that has failed with cause.
func (m *migration) cancel(ctx context.Context, cause error) error {
	return errors.Join(cause, m.giveUp(ctx, phaseCancelled))
}

// forget handles a client that disconnects between two calls. The job ends, and the guest's state is unchanged.
func (m *migration) forget(ctx context.Context) error {
	return m.abandon(ctx, phaseCancelled, false)
}

// giveUp resumes the source's guest and ends its job, through the given phase if there is one.
func (m *migration) giveUp(ctx context.Context, phase string) error {
	return m.abandon(ctx, phase, true)
}

func (m *migration) abandon(ctx context.Context, phase string, run bool) error {
	if !m.active {
		return nil
	}
	err := m.onSource(ctx, func() error {
		_, at := m.out.async()
		if m.out.Reason == reasonPostCopy && at == phasePerformed {
			// Part of the memory exists only on the destination, so the job remains.
			m.out.Reason = reasonPostCopyFailed
			return m.phase(phasePostCopy)
		}
		if phase != "" {
			if err := m.phase(phase); err != nil {
				return err
			}
		}
		if m.out.Reason == reasonPostCopy {
			m.out.Reason = "migration"
		}
		if run && !m.paused {
			m.src.resumeSource(ctx, &m.out)
		}
		m.out.Job = jobNone
		return m.src.writeStatus(m.out)
	})
	return others(err)
}

// others ignores the error that a guest, its job or its host has gone, which leaves nothing to clean up.
func others(err error) error {
	if errors.Is(err, errQuit) || errors.Is(err, errNoJob) || errors.Is(err, ErrHostGone) {
		return nil
	}
	return err
}

// confirm is Confirm on the source. A failure needs no rollback, because the guest already runs on the destination.
func (m *migration) confirm(ctx, work context.Context) error {
	err := m.onSource(work, func() error { return m.phase(phaseConfirm) })
	if err == nil {
		m.note(m.step(ctx, StepConfirming))
		err = m.onSource(work, func() error {
			return m.src.endWith(work, &m.out, reasonMigrated, func() { m.note(m.step(ctx, StepStopped)) })
		})
	}
	if m.src.dead() {
		return ErrHostGone
	}
	if err := others(err); err != nil {
		return err
	}
	if err == nil && m.o.UndefineSource {
		if err := m.undefine(); err != nil {
			return err
		}
	}
	m.note(m.step(ctx, StepDone))
	return m.late
}

func (m *migration) undefine() error {
	if def, err := m.src.definition(m.name); err == nil && m.src.o.Root != "" { // libvirt deletes the TPM state, even if nothing was copied
		if err := os.RemoveAll(m.src.o.Root + "/var/lib/libvirt/swtpm/" + def.UUID); err != nil {
			return err
		}
	}
	err := os.Remove(filepath.Join(m.src.definitions(), m.name+".xml"))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("cannot undefine domain '%s': %w", m.name, err)
	}
	return nil
}
