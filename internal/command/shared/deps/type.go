package deps

import "virtlvm/internal/command"

// Type declares a command type. Package all registers the results of every exported function of a command package that
// has the signature func(Deps) []Type.
type Type struct {
	Name   string
	Kind   command.Kind
	Access Access
	// Recovery is required.
	Recovery Recovery
	// Preempts lets the type interrupt the scheduled backups of the guest or host in its arguments. If they would make its
	// plan fail, that plan uses AheadOfBackups.
	Preempts bool
	// Obstacles, if set with Preempts, then interrupts whatever else is in the way of a request.
	Obstacles command.Preempter
	// Outdated is set by a type whose argument "volume" or "source" is an existing volume.
	Outdated OutdatedRule
	// Redefines is set if the type or one of its steps can change a guest's definition on all hosts. Its preview then names the hosts
	// that are down.
	Redefines bool
	// Locks is set by a type that locks the volumes among its targets. Its plan then names the saved memory that this invalidates.
	Locks LockRule
}

// LockRule says why a type locks the volumes among its targets.
type LockRule int

// The rules.
const (
	KeepsContent   LockRule = iota + 1 // a guest reads the same there afterwards
	ChangesContent                     // of those that are not shared targets
)

// OutdatedRule says how a type tells the user that its volume is an old layer or a leftover.
type OutdatedRule int

// The rules. Unless the type refuses such volumes, the sentence is also appended to a refusal.
const (
	WarnsOfOutdated    OutdatedRule = iota + 1 // in a warning
	DisposesOfOutdated                         // in its plan, because that is what the type is for
	RefusesOutdated                            // in place of its refusal, which no other remedy would end
)

// Access states who may submit a command type; the zero value admits only root. Rights to files and options depend on the
// arguments, and are checked by each type.
type Access struct {
	Members bool   // of the group virtlvm
	Action  string // completes the sentence "only root may"
}

// Members admits root and the group virtlvm.
var Members = Access{Members: true}

// Root admits only root to an action.
func Root(action string) Access { return Access{Action: action} }
