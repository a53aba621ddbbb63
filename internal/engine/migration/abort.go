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
//  1. QEMU shuts down its connections, if possible after it has set them up. An abort must not come first: QEMU 10.0 then ends
//     the TLS sessions while its threads still send in them, and can crash. Closing a silent mirror blocks the monitor and the guest.
//  2. libvirt aborts the job.
//  3. Connections that nobody answers are dropped through the kernel. That comes first if they keep libvirt from responding.
//  4. If the job remains, step 1 is repeated for the connections that were opened meanwhile.
//
// libvirt lets the guest run on the destination only after it has ended the phase perform3 without an error, so none of this can
// yield two running copies. From then on an abort does nothing, and the handoff decides. Each step can be repeated.

// Transfers controls the data connections of outgoing migrations.
type Transfers interface {
	// MigrationProgress returns the bytes that a job has sent, and whether libvirt has given the job up.
	MigrationProgress(ctx context.Context, uuid string) (sent int64, givenUp bool, err error)
	// MigrationStatus returns QEMU's status of its last outgoing migration, or "" if there was none.
	MigrationStatus(ctx context.Context, uuid string) (string, error)
	// CutMigration shuts down the established connections for the memory and the disks.
	CutMigration(ctx context.Context, uuid string) error
	// DropUnanswered and DropUnansweredOfLibvirt fail the connections that nobody answers.
	DropUnanswered(ctx context.Context, pid int) error
	DropUnansweredOfLibvirt(ctx context.Context) error
	// VersionOfProcess returns the version of a guest's QEMU, as major * 1,000,000 + minor * 1,000 + release.
	VersionOfProcess(ctx context.Context, uuid string, pid int) (uint64, error)
}

const (
	// abortTimeout limits the wait for libvirt, which does not answer while it or QEMU waits for a connection.
	abortTimeout = 3 * time.Second
	// setupGrace is how long QEMU may take to set up its connections before it is aborted nevertheless.
	setupGrace = 2 * time.Second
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

	status, err := mo.awaitSetup(ctx, uuid)
	if strings.HasPrefix(status, "postcopy") { // the status file is behind
		return nil
	}
	if errors.Is(err, context.DeadlineExceeded) {
		mo.dropUnanswered(ctx, g)
		tolerate.Log(ctx, "drop the unanswered connections of libvirt", mo.Libvirt.DropUnansweredOfLibvirt(ctx))
	}
	tolerate.Log(ctx, "end the connections of a migration", briefly(ctx, uuid, mo.Libvirt.CutMigration))
	abortErr := briefly(ctx, uuid, mo.AbortJob)
	mo.dropUnanswered(ctx, g)

	deadline := mo.Now().Add(abortGrace)
	for {
		now, stage, err := mo.outgoing(uuid)
		isOver := stage == NotMigrating || stage == SwitchedOver || now.Job.Started != g.Job.Started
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

// awaitSetup keeps an abort away from QEMU's handshakes, which go on after it, and can then use what the abort has freed.
// It returns QEMU's last status.
func (mo *Monitor) awaitSetup(ctx context.Context, uuid string) (string, error) {
	for deadline := mo.Now().Add(setupGrace); ; {
		short, cancel := context.WithTimeout(ctx, abortTimeout)
		status, err := mo.Libvirt.MigrationStatus(short, uuid)
		cancel()
		if err != nil || status != "setup" || !mo.Retry(ctx, deadline, abortPoll) {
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
