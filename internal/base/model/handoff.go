package model

// HandoffSide is this host's role in a live migration.
type HandoffSide string

// Sides.
const (
	SideSource      HandoffSide = "source"
	SideDestination HandoffSide = "destination"
)

// Step is an event of a live migration on one of its two hosts.
type Step string

// Steps of a successful migration in order, followed by those of failures. The values are stored and sent to peers.
const (
	StepAsked     Step = "asked"     // the destination requests shared access; on both
	StepLent      Step = "lent"      // source: the volumes are shared
	StepTaken     Step = "taken"     // destination: shared locks acquired
	StepConfirmed Step = "confirmed" // the source confirmed the grant at `prepare`; on both
	StepMoving    Step = "moving"    // memory is being transferred; on both
	StepGone      Step = "gone"      // source: the guest's QEMU has exited
	StepReleased  Step = "released"  // source, or a destination that failed: the volumes are inactive; last
	StepSwitched  Step = "switched"  // destination: the guest is here and its migration has ended
	StepExclusive Step = "exclusive" // this host holds the volumes exclusively; last

	StepRefused     Step = "refused"      // nothing has been changed, or all of it undone; last
	StepNothingLent Step = "nothing lent" // no live migration: a definition was copied; last
	StepDenied      Step = "denied"       // the source has not confirmed the grant; last
	StepTakenBack   Step = "taken back"   // source: the migration has failed and the guest runs here
	StepFailed      Step = "failed"       // destination: the guest did not arrive, or has stopped
	StepLeftOver    Step = "left over"    // source: a stale paused domain remains after the switch
	StepIsolated    Step = "isolated"     // source: the stale domain can no longer write
	StepInterrupted Step = "interrupted"  // the daemon stopped before any lock changed; last
)

// Last reports whether nothing follows a step on the same host.
func (s Step) Last() bool {
	switch s {
	case StepReleased, StepExclusive, StepRefused, StepNothingLent, StepDenied, StepInterrupted:
		return true
	}
	return false
}

// HandoffStep is one host's record of a step in a migration attempt.
type HandoffStep struct {
	Attempt  string // the same on both hosts
	UUID     string // of the guest
	Guest    string // its name here
	Side     HandoffSide
	Peer     string // the host at the other end
	Step     Step
	Detail   string
	AtMillis int64 // unix, by this host's clock
}

// GoneMigrated is the detail of a StepGone that proves the success of the migration without the destination's record.
const GoneMigrated = "libvirt has completed the migration"
