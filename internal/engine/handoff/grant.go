package handoff

import (
	"crypto/rand"
	"strconv"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/running"
)

// NewGrant returns a grant for one migration. Its ID ends with the start time of libvirt's job, which distinguishes it
// from an immediately following migration.
func NewGrant(job running.Job, peer string) model.Grant {
	return model.Grant{ID: rand.Text() + startOf(job), Peer: peer}
}

// StaleGrant replaces the grant of a source whose destination is known to have taken over. It matches no job, and
// keeps the holds shared until the source's QEMU exits.
func StaleGrant(peer string) model.Grant { return model.Grant{ID: "stale", Peer: peer} }

// Stale reports whether a hold has a StaleGrant.
func Stale(h model.Hold) bool {
	return h.Phase == model.PhaseLent && h.Grant == StaleGrant(h.Grant.Peer)
}

// Granted reports whether a job is the migration for which a grant was issued. A restarted libvirt loses the start time
// of a post-copy migration, but the recovery phases identify it.
func Granted(g model.Grant, job running.Job) bool {
	recovering := job.Phase == "postcopy_failed" || strings.HasSuffix(job.Phase, "_resume")
	isMigrating := job.Async == running.JobOut && !Cancelled(job)
	return isMigrating && (recovering || strings.HasSuffix(g.ID, startOf(job)))
}

// Cancelled reports whether libvirt has given up a migration, and only has to resume the source. A post-copy migration
// passes through the same phase, but can be recovered.
func Cancelled(job running.Job) bool {
	const flagPostCopy = 0x8000
	return job.Phase == "confirm3_cancelled" && job.Flags&flagPostCopy == 0
}

// startOf encodes a job's start time in the alphabet of ValidID.
func startOf(job running.Job) string {
	return strings.Map(func(digit rune) rune { return digit - '0' + 'A' }, strconv.FormatUint(job.Started, 10))
}

// StateUnknown is reported if it cannot be determined whether a guest has a QEMU process.
const StateUnknown = "unknown"

// MigrationOver reports whether a hold's migration has ended with the guest on this host. A QEMU that libvirt has lost
// track of does not count.
func MigrationOver(h model.Hold, g running.Guest) bool {
	if g.State == "" || g.State == StateUnknown || Stale(h) {
		return false
	}
	switch h.Phase {
	case model.PhaseLent:
		// A paused guest without the job may be a stale source domain; migration.Monitor asks the destination.
		return !Granted(h.Grant, g.Job) && !Halted(g.State)
	case model.PhaseIncoming:
		// libvirt removes the job before it destroys the guest of a failed migration. A guest that has arrived runs, or
		// is paused for another reason.
		hasNotArrived := g.State == "paused" && (g.Reason == "migration" || g.Reason == "starting up")
		ends := g.State == "shutdown" || hasNotArrived
		return g.Job.Async != running.JobIn && h.Attempt.Seen && !ends
	case model.PhaseHeld, model.PhaseEnding:
	}
	return false
}

// Halted reports whether a guest's CPUs are stopped. A stale source domain is paused, unless it was suspended or had
// crashed before.
func Halted(state string) bool {
	return state == "paused" || state == "pmsuspended" || state == "crashed"
}
