package migration

import (
	"context"
	"errors"
	"strings"
	"time"

	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/libvirt/running"
)

// This file is the one way in which virtlvm ends an outgoing migration. No signal does that: virsh ignores SIGINT, and libvirt
// continues without its client.
//
// Steps:
//  1. QEMU gets time to finish its handshakes, or a switchover that it has begun.
//  2. The connections are stalled until each of QEMU's threads waits.
//  3. QEMU shuts down the connections of the mirrors. When it closes one that is silent, it blocks its monitor and the guest.
//  4. libvirt aborts the job.
//  5. The other connections are shut down, which releases the threads.
//  6. Connections that nobody answers are dropped through the kernel. That comes first if they keep libvirt from responding.
//
// Any other order can crash the guest. Without step 2, QEMU 10.0 ends the TLS sessions while its threads still send in them (commit
// 82f038d596 of QEMU). With step 5 before step 4, QEMU before 11.0 reports a failure before it has cleaned up, and fails an assertion
// if libvirt resets the capabilities of the migration meanwhile (commit 93c8a97f99).
//
// libvirt lets the guest run on the destination only after it has ended the phase perform3 without an error, so none of this can
// yield two running copies. From then on an abort does nothing, and the handoff decides. Each step can be repeated.

// Transfers controls the data connections of outgoing migrations.
type Transfers interface {
	// MigrationProgress returns the bytes that a job has sent, and whether libvirt has given the job up.
	MigrationProgress(ctx context.Context, uuid string) (sent int64, givenUp bool, err error)
	// MigrationStatus returns QEMU's status of its last outgoing migration, or "" if there was none.
	MigrationStatus(ctx context.Context, uuid string) (string, error)
	// StallMigration keeps the connections of a QEMU from making progress until resume is called, which is due after an error too.
	StallMigration(pid int) (resume func(), err error)
	// CutMirrors shuts down the established connections for the disks, and CutMigration all of them.
	CutMirrors(ctx context.Context, uuid string) error
	CutMigration(ctx context.Context, uuid string) error
	// DropHandshakes shuts down the connections that QEMU is still setting up, which CutMigration does not reach.
	DropHandshakes(pid int) error
	// DropUnanswered and DropUnansweredOfLibvirt fail the connections that nobody answers.
	DropUnanswered(ctx context.Context, pid int) error
	DropUnansweredOfLibvirt(ctx context.Context) error
	// VersionOfProcess returns the version of a guest's QEMU, as major * 1,000,000 + minor * 1,000 + release.
	VersionOfProcess(ctx context.Context, uuid string, pid int) (uint64, error)
}

const (
	// abortTimeout limits the wait for libvirt, which does not answer while it or QEMU waits for a connection.
	abortTimeout = 3 * time.Second
	// setupGrace is how long QEMU may take to set up its connections, or to switch over, before it is aborted nevertheless.
	setupGrace = 2 * time.Second
	// stallGrace is how long QEMU may take to fill the buffers of stalled connections. It has done so if it sends nothing for
	// stallQuiet, which is several periods of its bandwidth limit.
	stallGrace = 3 * time.Second
	stallQuiet = 300 * time.Millisecond
	// stallTimeout limits a query during a stall. QEMU does not answer while it has paused the guest to send the rest.
	stallTimeout = time.Second
	// abortGrace is how long an aborted job has to end by itself, and abortPoll how often that is checked.
	abortGrace = time.Second
	abortPoll  = 100 * time.Millisecond
)

// Stage says how far the outgoing migration of a guest has come.
type Stage int

const (
	// NotMigrating means that the guest is on this host without such a job.
	NotMigrating Stage = iota
	// Preparing means that the source waits for the destination, and has sent nothing.
	Preparing
	// Sending means that QEMU sends disks or memory. The guest has not run on the destination, even if it is paused here.
	Sending
	// SwitchedOver means that the guest may be running on the destination, or is gone from this host.
	SwitchedOver
)

func stageOf(g running.Guest) Stage {
	switch {
	case g.Job.Async != running.JobOut:
		return NotMigrating
	case strings.HasPrefix(g.Reason, "post-copy"):
		return SwitchedOver
	case g.Job.Phase == "" || g.Job.Phase == "begin3":
		return Preparing
	case g.Job.Phase == "perform3":
		return Sending
	}
	return SwitchedOver
}

// MigrationStage returns the stage of a guest's outgoing migration.
func (mo *Monitor) MigrationStage(uuid string) (Stage, error) {
	_, stage, err := mo.outgoing(uuid)
	return stage, err
}

func (mo *Monitor) outgoing(uuid string) (running.Guest, Stage, error) {
	snap, err := mo.Guests.Observe()
	if err != nil {
		return running.Guest{}, SwitchedOver, err
	}
	g, listed := snap.ByUUID[uuid]
	if !listed || g.Alive == running.Gone {
		return g, SwitchedOver, nil
	}
	return g, stageOf(g), nil
}

// AbortMigration aborts the outgoing migration of a guest, unless it has switched over. It returns within seconds, and the
// caller repeats it for as long as the job remains. A job that is Preparing ends when the destination answers or virsh exits.
func (mo *Monitor) AbortMigration(ctx context.Context, uuid string) error {
	g, stage, err := mo.outgoing(uuid)
	if err != nil || stage == NotMigrating || stage == SwitchedOver {
		return err
	}

	status, err := mo.awaitTransfer(ctx, g)
	if strings.HasPrefix(status, "postcopy") { // the status file is behind
		return nil
	}
	if errors.Is(err, context.DeadlineExceeded) {
		mo.dropUnanswered(ctx, g)
		tolerate.Log(ctx, "drop the unanswered connections of libvirt", mo.Libvirt.DropUnansweredOfLibvirt(ctx))
	}
	if _, isOver, err := mo.stageOfJob(g); err != nil || isOver {
		return err
	}
	abortErr := mo.abortAndCut(ctx, g, status)
	mo.dropUnanswered(ctx, g)

	deadline := mo.Now().Add(abortGrace)
	for {
		stage, isOver, err := mo.stageOfJob(g)
		switch {
		case err != nil || isOver:
			return err
		case stage == Preparing:
			return abortErr
		case mo.Retry(ctx, deadline, abortPoll):
		case abortErr != nil: // it may have become a post-copy migration, which needs its connections
			return abortErr
		default:
			return briefly(ctx, uuid, mo.Libvirt.CutMigration)
		}
	}
}

// stageOfJob returns the present stage of the job that a guest had, and whether it is too late to abort that job.
func (mo *Monitor) stageOfJob(g running.Guest) (stage Stage, isOver bool, err error) {
	now, stage, err := mo.outgoing(g.UUID)
	return stage, stage == NotMigrating || stage == SwitchedOver || now.Job.Started != g.Job.Started, err
}

// abortAndCut performs steps 2 to 5, and returns the error of the abort.
func (mo *Monitor) abortAndCut(ctx context.Context, g running.Guest, status string) error {
	if status == "active" {
		resume, err := mo.Libvirt.StallMigration(g.PID)
		defer resume()
		if err == nil {
			err = mo.awaitStandstill(ctx, g.UUID)
		}
		if err != nil {
			tolerate.Log(ctx, "stall the migration of guest "+g.Name, err)
			resume()
		}
	}

	tolerate.Log(ctx, "end the mirrors of a migration", briefly(ctx, g.UUID, mo.Libvirt.CutMirrors))
	if err := briefly(ctx, g.UUID, mo.AbortJob); err != nil {
		return err
	}
	if status == "setup" {
		tolerate.Log(ctx, "end the handshakes of a migration", mo.Libvirt.DropHandshakes(g.PID))
	}
	tolerate.Log(ctx, "end the connections of a migration", briefly(ctx, g.UUID, mo.Libvirt.CutMigration))
	return nil
}

// awaitStandstill waits until a stalled migration sends nothing more.
func (mo *Monitor) awaitStandstill(ctx context.Context, uuid string) error {
	before := int64(-1)
	for deadline := mo.Now().Add(stallGrace); ; {
		short, cancel := context.WithTimeout(ctx, stallTimeout)
		sent, _, err := mo.Libvirt.MigrationProgress(short, uuid)
		cancel()
		if err != nil || sent == before {
			return err
		}
		if !mo.Retry(ctx, deadline, stallQuiet) {
			return errors.New("it continues to send")
		}
		before = sent
	}
}

// UnblockMigration is for a migrating guest about which libvirt does not answer. A silent mirror can block its QEMU, and the
// guest with it, as after 'virsh domjobabort'. A migration whose connections are answered continues.
func (mo *Monitor) UnblockMigration(ctx context.Context, uuid string) {
	g, stage, err := mo.outgoing(uuid)
	if err == nil && stage == Sending && g.State == "running" {
		mo.dropUnanswered(ctx, g)
	}
}

func briefly(ctx context.Context, uuid string, call func(ctx context.Context, uuid string) error) error {
	ctx, cancel := context.WithTimeout(ctx, abortTimeout)
	defer cancel()
	return call(ctx, uuid)
}

func (mo *Monitor) dropUnanswered(ctx context.Context, g running.Guest) {
	tolerate.Log(ctx, "drop the unanswered connections of guest "+g.Name, mo.Libvirt.DropUnanswered(ctx, g.PID))
}

// awaitTransfer keeps an abort away from QEMU's handshakes, which go on after it and can then use what it has freed, and from the
// switchover. Until libvirt has told QEMU to migrate, the status is that of an earlier migration, and the handshakes may be imminent.
// It returns the last status.
func (mo *Monitor) awaitTransfer(ctx context.Context, g running.Guest) (string, error) {
	var hasSeenSetup bool
	for deadline := mo.Now().Add(setupGrace); ; {
		short, cancel := context.WithTimeout(ctx, abortTimeout)
		status, err := mo.Libvirt.MigrationStatus(short, g.UUID)
		cancel()
		isSteady := status == "active" || status == "cancelling" || strings.HasPrefix(status, "postcopy")
		if err != nil || isSteady {
			return status, err
		}
		if status == "setup" && !hasSeenSetup { // it may follow the mirrors, or a slow libvirt
			hasSeenSetup = true
			deadline = mo.Now().Add(setupGrace)
		}
		stage, _, err := mo.stageOfJob(g)
		if err != nil || stage != Sending || !mo.Retry(ctx, deadline, abortPoll) {
			return status, err
		}
	}
}

// NeverSwitchedOver reports whether QEMU has not sent the whole guest in its last migration, so that the destination cannot run it.
func (mo *Monitor) NeverSwitchedOver(ctx context.Context, uuid string) (bool, error) {
	status, err := mo.Libvirt.MigrationStatus(ctx, uuid)
	if err != nil {
		return false, err
	}
	return status == "" || status == "cancelled" || status == "failed", nil
}

// firstSoundMultifd is the first release of QEMU in which a parallel connection that fails wakes the thread of the migration.
const firstSoundMultifd = 9_000_000

// AbortsSeveralConnections reports whether the QEMU of a running guest can end a migration with several parallel connections. An
// older one can hang for good when they fail. The guest then stays throttled, and cannot migrate until it is restarted.
func (mo *Monitor) AbortsSeveralConnections(ctx context.Context, uuid string) (bool, error) {
	g, _, err := mo.outgoing(uuid)
	if err != nil {
		return false, err
	}
	version, err := mo.Libvirt.VersionOfProcess(ctx, uuid, g.PID)
	return version >= firstSoundMultifd, err
}
