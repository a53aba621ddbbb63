package handoff

import (
	"crypto/rand"
	"strconv"
	"strings"

	"virtlvm/internal/guests"
	"virtlvm/internal/model"
)

// NewGrant consents to one migration: the grant's name ends with when libvirt's job for it began, so
// that the next one of the guest, which a script may begin at once, is not taken for this one.
func NewGrant(job guests.Job, peer string) model.Grant {
	return model.Grant{ID: rand.Text() + startOf(job), Peer: peer}
}

// Granted: the job of a guest is the migration that a grant was given for. libvirt forgets when a
// post-copy migration began if it is restarted; no other job has the phases that follow.
func Granted(g model.Grant, job guests.Job) bool {
	recovering := job.Phase == "postcopy_failed" || strings.HasSuffix(job.Phase, "_resume")
	return job.Async == JobOut && (recovering || strings.HasSuffix(g.ID, startOf(job)))
}

// startOf spells when a job began with letters that a grant may have, see plainName.
func startOf(job guests.Job) string {
	return strings.Map(func(digit rune) rune { return digit - '0' + 'A' }, strconv.FormatUint(job.Started, 10))
}

// Job of libvirt on the source, and on the destination, of a live migration.
const (
	JobOut = "migration out"
	JobIn  = "migration in"
)

// StateUnknown is that of a guest of which cannot be told whether it has a QEMU.
const StateUnknown = "unknown"

// MigrationOver: the hold's guest runs here and its migration does not, so that the
// volume is wanted by this host alone again. A QEMU that libvirt could not kill, and has forgotten, is no
// guest that runs. It must be called with m.mu held.
func MigrationOver(h model.Hold, g guests.Guest) bool {
	if g.State == "" || g.State == StateUnknown {
		return false
	}
	switch h.Phase {
	case model.PhaseLent:
		// Paused without that job: the operator's client died between the switch and its
		// confirmation, perhaps, and the guest runs at the destination. checkLeftover asks.
		return !Granted(h.Grant, g.Job) && !Halted(g.State)
	case model.PhaseIncoming:
		// libvirt takes the job away before it ends a guest whose migration was given up; one that has
		// arrived runs, or is paused for another reason.
		ends := g.State == "shutdown" || g.State == "paused" && (g.Reason == "migration" || g.Reason == "starting up")
		return g.Job.Async != JobIn && h.Attempt.Seen && !ends
	case model.PhaseHeld, model.PhaseEnding:
	}
	return false
}

// Halted: the guest's CPUs stand still, as those of what a migration has left over. One that was asleep or had
// crashed before stays so.
func Halted(state string) bool {
	return state == "paused" || state == "pmsuspended" || state == "crashed"
}
