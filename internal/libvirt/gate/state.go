package gate

import "virtlvm/internal/libvirt/running"

// State is what the gate and virtlvmd know about one guest. The format is described in docs/development/gate.md.
type State struct {
	Version   int                `json:"version"`
	Departure *OutgoingMigration `json:"departure,omitempty"`
	Arrival   *Arrival           `json:"arrival,omitempty"`
	// Bar is the reason why a command keeps the guest paused, or empty.
	Bar string `json:"bar,omitempty"`
	// Halt is the reason why the guest must never continue, or empty.
	Halt string `json:"halt,omitempty"`
}

func (s State) empty() bool {
	return s.Departure == nil && s.Arrival == nil && s.Bar == "" && s.Halt == ""
}

// Outcome is what the source of a migration knows about the destination.
type Outcome string

// Outcomes.
const (
	Undecided Outcome = ""
	TakenOver Outcome = "taken-over" // the source's copy is stale
	NeverRan  Outcome = "never-ran"  // and the destination no longer can
)

// OutgoingMigration is an outgoing migration. It exists from before the grant until the source's QEMU has exited, or may run
// and has exclusive locks again.
type OutgoingMigration struct {
	Grant   string `json:"grant"`
	Attempt string `json:"attempt"`
	Peer    string `json:"peer"`
	PID     int    `json:"pid"` // of the source's QEMU
	// JobStarted identifies libvirt's job; see running.Job.
	JobStarted uint64 `json:"job_started"`
	// ArrivesPaused is set if libvirt does not start the CPUs on the destination.
	ArrivesPaused bool `json:"arrives_paused,omitempty"`
	// CopiesDisks is set if the migration gives the guest other disks, until the source has rejected them.
	CopiesDisks bool `json:"copies_disks,omitempty"`
	// Devices are the device-mapper UUIDs of the volumes from which a stale copy is isolated.
	Devices []string `json:"devices,omitempty"`
	// Mark is set once the destination has promised to run the guest only after it has told this host or set that mark.
	Mark    Mark    `json:"mark,omitzero"`
	Outcome Outcome `json:"outcome,omitempty"`
	// Retracted is set once the destination has proved that it never ran. Its announcement and the Mark then mean nothing.
	Retracted bool `json:"retracted,omitempty"`
	// Final is set while the gate isolates the source, and remains if QEMU may have closed its images as a result.
	Final bool `json:"final,omitempty"`
	// Open is set once the source may run.
	Open bool `json:"open,omitempty"`
	// Resume is set while virtlvmd has to resume the guest if the migration fails.
	Resume bool `json:"resume,omitempty"`
}

// Owns reports whether a job is the migration of d.
func (d *OutgoingMigration) Owns(job running.Job) bool {
	return job.Async == running.JobOut && job.Started == d.JobStarted
}

// TakeOver records that the destination may have run.
func (d *OutgoingMigration) TakeOver() {
	if !d.Retracted {
		d.Outcome = TakenOver
	}
}

// Retract records that the destination never ran, whatever it has announced. It reports false if that comes too late.
func (d *OutgoingMigration) Retract() bool {
	if d.Final {
		return false
	}
	d.Retracted = true
	d.Outcome = NeverRan
	return true
}

// Continue records that the source runs, or is about to.
func (d *OutgoingMigration) Continue() {
	d.Open = true
	d.Resume = false
}

// Arrival is an incoming migration. It exists from the prepare hook until the guest's next start or migration here,
// or until Retention has passed for a guest that has gone.
type Arrival struct {
	Grant   string `json:"grant"`
	Attempt string `json:"attempt"`
	Peer    string `json:"peer"`
	// Launched is set once libvirt has registered the guest's QEMU with the gate.
	Launched bool `json:"launched,omitempty"`
	// Gated is set if libvirt also asks before each resume. Only then does the absence of Resumed prove anything.
	Gated bool `json:"gated,omitempty"`
	// Mark is set if the source may rely on it; see Departure.
	Mark Mark `json:"mark,omitzero"`
	// Announced is set before the source can learn of a takeover, until that is retracted.
	Announced bool `json:"announced,omitempty"`
	// Resumed is set before the guest first runs, and cleared if that resume fails.
	Resumed bool `json:"resumed,omitempty"`
	// CPUs is the result of QEMU.SleepingCPUs as Resumed was set. Without it, nothing can prove that the resume has failed.
	CPUs string `json:"cpus,omitempty"`
}

// NeverRan reports whether the guest is known not to have run here so far. a may be nil.
func (a *Arrival) NeverRan() bool { return a != nil && a.Gated && !a.Resumed }
