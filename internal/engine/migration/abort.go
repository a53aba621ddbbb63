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
//  1. libvirt aborts the job, if possible after QEMU has set up its connections. That suffices if the destination responds.
//  2. Connections that are still being opened are failed, because they block QEMU, libvirt or the next migration.
//  3. If the job remains, QEMU shuts down its connections. It would wait for TCP on all but the first, and on those of the mirrors.
//
// libvirt lets the guest run on the destination only after it has ended the phase perform3 without an error, so none of this can
// yield two running copies. From then on an abort does nothing, and the handoff decides. Each step can be repeated.

// Transfers controls the data connections of outgoing migrations.
type Transfers interface {
	// MigrationProgress returns the bytes that a job has sent, and whether libvirt has given the job up.
	MigrationProgress(ctx context.Context, uuid string) (sent int64, givenUp bool, err error)
	// MigrationStatus returns QEMU's status of its last outgoing migration, or "" if there was none.
	MigrationStatus(ctx context.Context, uuid string) (string, error)
	// CutMigration shuts down the established connections.
	CutMigration(ctx context.Context, uuid string) error
	// StopConnecting and StopLibvirtConnecting fail the connections that nobody answers.
	StopConnecting(ctx context.Context, pid int) error
	StopLibvirtConnecting(ctx context.Context) error
	// VersionOfProcess returns the version of a guest's QEMU, as major * 1,000,000 + minor * 1,000 + release.
	VersionOfProcess(ctx context.Context, uuid string, pid int) (uint64, error)
}

const (
	// abortTimeout limits the wait for libvirt, which does not answer while it or QEMU opens a connection.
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

	mo.awaitSetup(ctx, uuid)
	short, cancel := context.WithTimeout(ctx, abortTimeout)
	defer cancel()
	abortErr := mo.AbortJob(short, uuid)

	tolerate.Log(ctx, "stop QEMU from connecting to the destination", mo.Libvirt.StopConnecting(ctx, g.PID))
	if errors.Is(abortErr, context.DeadlineExceeded) {
		tolerate.Log(ctx, "stop libvirt from connecting to the destination", mo.Libvirt.StopLibvirtConnecting(ctx))
	}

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
		case abortErr != nil: // QEMU may still complete the migration, and needs its mirrors for that
			return abortErr
		default:
			return mo.Libvirt.CutMigration(ctx, uuid)
		}
	}
}

// awaitSetup keeps an abort away from QEMU's handshakes, which go on after it, and can then use what the abort has freed.
func (mo *Monitor) awaitSetup(ctx context.Context, uuid string) {
	ctx, cancel := context.WithTimeout(ctx, setupGrace)
	defer cancel()
	for deadline := mo.Now().Add(setupGrace); ; {
		status, err := mo.Libvirt.MigrationStatus(ctx, uuid)
		isConnecting := err == nil && status == "setup" // the abort reports an error again
		if !isConnecting || !mo.Retry(ctx, deadline, abortPoll) {
			return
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
