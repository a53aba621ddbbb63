package fakevirt

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"

	"libvirt.org/go/libvirtxml"
)

// MigrateOptions has the options of `virsh migrate`, and a callback for tests.
type MigrateOptions struct {
	Offline        bool // copies only the definition, also of a running guest
	Suspend        bool // the guest is paused on the destination
	CopyStorageAll bool // flag 0x40; the fake copies nothing
	Persistent     bool // the destination gets a definition
	UndefineSource bool // the source's definition is removed
	Unsafe         bool // skips the check for cached writes and unshared storage
	PostCopy       bool // the CPUs switch before the memory has moved
	P2P, Tunnelled bool // the source's libvirtd drives the migration, and tunnels the memory
	// XML and PersistentXML are files with the documents for the destination. Mirrored lists the disks that are copied.
	XML, PersistentXML, Mirrored string
	// Step is called between the steps. No guest is locked, except the source at StepStopped. An error fails the
	// migration at that point. From StepSwitched on, the migration can no longer fail, and Migrate returns the error at
	// the end. ErrAborted, ErrClientGone and ErrReplyLost simulate particular faults; for others, Step can act on the
	// hosts and guests.
	Step func(Step) error
}

// Step is a point between two steps of a migration.
type Step string

// Steps in their order. Each names what has just happened.
const (
	StepBegun       Step = "begun"        // source: job begun, begin3
	StepMigrateHook Step = "migrate hook" // destination: hook `migrate`; it has no guest yet
	StepPrepareHook Step = "prepare hook"
	StepStartHook   Step = "start hook"
	StepLaunched    Step = "launched"     // destination: QEMU runs, paused, its disks open
	StepStartedHook Step = "started hook" // destination: all is prepared
	StepPerforming  Step = "performing"   // source: perform3, memory moves
	StepPaused      Step = "paused"       // source: CPUs stopped
	StepPerformed   Step = "performed"    // source: memory has moved, perform3_done
	StepPostCopy    Step = "post-copy"    // with PostCopy only: destination: CPUs run, memory moves
	StepSwitched    Step = "switched"     // destination: CPUs run, job gone
	StepConfirming  Step = "confirming"   // source: confirm3
	StepStopped     Step = "stopped"      // source: QEMU gone, hook `stopped`
	StepDone        Step = "done"         // source: hook `release`, definition gone where asked for
)

// Steps are those of a live migration without PostCopy, in order.
func Steps() []Step {
	return []Step{
		StepBegun, StepMigrateHook, StepPrepareHook, StepStartHook, StepLaunched, StepStartedHook,
		StepPerforming, StepPaused, StepPerformed, StepSwitched, StepConfirming, StepStopped, StepDone,
	}
}

var (
	// ErrAborted is `virsh domjobabort`, or ^C in virsh.
	ErrAborted = errors.New("operation aborted: migration out: canceled by client")
	// ErrClientGone simulates the death of the virsh that drives a migration. Step returns it, and then Migrate does.
	// Before StepPerformed, both hosts roll back. At StepPerformed, the source remains paused without a job, and the
	// destination's guest is destroyed. At StepSwitched, the source remains paused while the destination runs. With
	// P2P, the migration continues without virsh.
	ErrClientGone = errors.New("client has gone")
	// ErrReplyLost breaks the connection to the destination before its reply, if Step returns it at StepSwitched. The
	// guest runs there, and libvirt also resumes it on the source ("the lock manager plugins should take care of safety
	// in this scenario"). At StepPerformed, the call itself is lost.
	ErrReplyLost = errors.New("Cannot recv data: Connection reset by peer") //nolint:staticcheck // libvirt's words
	// ErrFinishLate at StepPerformed breaks the connection too, but the destination runs Finish after the source has given up.
	ErrFinishLate = errors.New("connection closed due to keepalive timeout")
	// ErrDiesInFinish at StepPerformed kills the destination's QEMU after libvirt has stored the definition, and before the resume.
	ErrDiesInFinish = errors.New("internal error: QEMU unexpectedly closed the monitor")
	// ErrCannotContinue at StepPerformed has the destination's QEMU refuse to resume, after the lock driver has agreed.
	ErrCannotContinue = errors.New("internal error: unable to execute QEMU command 'cont': Could not reopen qcow2 layer")
	// ErrHostGone is the power failure of a host. On the source, it also kills virsh, so Migrate returns at once; the
	// destination notices in Host.ConnectionLost.
	ErrHostGone = errors.New("End of file while reading data: Input/output error")
)

// migration is one call of Migrate. It follows the five calls of libvirt's protocol version 3
// (virDomainMigrateVersion3Full and qemu_migration.c):
//
//	Begin    source       job begin3; the XML for the destination
//	Prepare  destination  hook `migrate`, then the guest is added, hooks `prepare`, `start`,
//	                      QEMU, hook `started`
//	Perform  source       perform3, CPUs stop, perform3_done
//	Finish   destination  finish3, CPUs run, or the guest is stopped as failed
//	Confirm  source       confirm3, the guest is stopped as migrated, or it resumes
//
// The hosts communicate only through these calls. A failed Prepare skips Perform and Finish. A failed Perform skips
// Confirm, because the source has already recovered.
type migration struct {
	src, dst *Host
	name     string
	o        MigrateOptions
	flags    uint
	xml      *libvirtxml.Domain // as the source sends it, then as the hook filters it
	begun    time.Time

	active bool   // the source's guest runs
	paused bool   // it was paused before the migration
	out    status // the source's guest
	in     status // the destination's
	up     *startup

	gone bool  // the client has gone, so Step is no longer called
	late error // an error of Step that could no longer fail the migration

	beforeResume error // fails Finish once the definition is stored
	inResume     error // fails the resume in Finish
}

// Migrate migrates a guest, like `virsh migrate --live`. The error is ErrClientGone, or an *Error that wraps what Step
// returned.
func Migrate(ctx context.Context, src, dst *Host, name string, o MigrateOptions) error {
	m := &migration{src: src, dst: dst, name: name, o: o, flags: o.flags(), begun: src.jobTime()}
	err := m.run(ctx)
	if errors.Is(err, ErrClientGone) {
		return err
	}
	if _, ok := errors.AsType[*Error](err); ok {
		return err
	}
	return failed("", err)
}

// step calls the test's callback, and then checks ctx.
func (m *migration) step(ctx context.Context, s Step) error {
	if m.gone {
		return nil
	}
	var err error
	if m.o.Step != nil {
		err = m.o.Step(s)
	}
	if err == nil && ctx.Err() != nil {
		err = ErrAborted
	}
	if m.o.P2P && errors.Is(err, ErrClientGone) {
		m.late, err = err, nil
	}
	return err
}

func (m *migration) run(ctx context.Context) error {
	work := context.WithoutCancel(ctx) // an abort waits for the hook and the rollback
	if err := m.begin(work); err != nil {
		return err
	}
	ctx, abort := context.WithCancel(ctx)
	defer abort()
	m.src.migrations.Store(m.xml.UUID, abort)
	defer m.src.migrations.Delete(m.xml.UUID)
	err := replaceDomain(&m.xml, m.o.XML)
	if err == nil {
		err = m.step(ctx, StepBegun)
	}
	switch {
	case errors.Is(err, ErrClientGone):
		return errors.Join(err, m.forget(work))
	case err != nil:
		return m.cancel(work, err)
	}
	if m.o.Offline {
		return m.offline(ctx, work)
	}
	if err := m.prepare(ctx, work); m.gone {
		return errors.Join(ErrClientGone, m.dst.ConnectionLost(work, m.name))
	} else if err != nil {
		return m.cancel(work, err)
	}
	err = m.mirrorDisks()
	if err == nil {
		err = m.step(ctx, StepStartedHook)
	}
	if err == nil {
		err = m.perform(ctx, work)
	}
	if err != nil {
		return m.performFailed(work, err)
	}
	return m.complete(ctx, work)
}

// complete runs Finish and Confirm after a successful Perform.
func (m *migration) complete(ctx, work context.Context) error {
	err := m.step(ctx, StepPerformed)
	switch {
	case m.src.dead():
		return ErrHostGone
	case errors.Is(err, ErrClientGone):
		return errors.Join(err, m.dst.ConnectionLost(work, m.name), m.forget(work))
	case errors.Is(err, ErrReplyLost):
		return errors.Join(m.cancel(work, err), m.dst.ConnectionLost(work, m.name))
	case errors.Is(err, ErrFinishLate):
		if errors.Is(err, ErrCannotContinue) {
			m.inResume = err
		}
		return errors.Join(m.cancel(work, err), m.finish(ctx, work))
	case errors.Is(err, ErrDiesInFinish):
		m.beforeResume = err
		err = m.finish(ctx, work)
	case errors.Is(err, ErrCannotContinue):
		m.inResume = err
		err = m.finish(ctx, work)
	case err != nil:
		err = errors.Join(err, m.finishCancelled(work))
	default:
		err = m.finish(ctx, work)
	}
	if m.src.dead() {
		return ErrHostGone
	}
	if err != nil {
		return m.cancel(work, err)
	}
	err = m.step(ctx, StepSwitched)
	switch {
	case m.src.dead():
		return ErrHostGone
	case errors.Is(err, ErrClientGone) && !m.o.PostCopy:
		return errors.Join(err, m.forget(work))
	case errors.Is(err, ErrReplyLost):
		return m.cancel(work, err)
	}
	m.note(err)
	return m.confirm(ctx, work)
}

// note records an error that came too late to fail the migration.
func (m *migration) note(err error) {
	if m.late == nil {
		m.late = err
	}
}

// sameHost is the destination's check of the host in the source's cookie.
func (m *migration) sameHost() error {
	if m.src.o.RunDir != m.dst.o.RunDir {
		return nil
	}
	if m.o.P2P {
		return errors.New("Attempt to migrate guest to the same host") //nolint:staticcheck // libvirt's words
	}
	return fmt.Errorf("internal error: Attempt to migrate guest to the same host %s", hostUUID(m.src.o.Name))
}

// hostUUID derives a host's UUID from its name.
func hostUUID(name string) string {
	id := strings.Repeat("0", 32) + hex.EncodeToString([]byte(name))
	id = id[len(id)-32:]
	return strings.Join([]string{id[:8], id[8:12], id[12:16], id[16:20], id[20:]}, "-")
}
