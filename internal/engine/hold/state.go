package hold

import "virtlvm/internal/base/model"

// State is the stage of a hold's life. It is derived from the stored fields and is independent of claims.
type State string

// The states of a hold.
const (
	Absent           State = "absent"            // there is no hold
	Acquiring        State = "acquiring"         // the guest's start is being decided
	Starting         State = "starting"          // the start was allowed; QEMU has not been observed yet
	Active           State = "active"            // QEMU has been observed, or the owner is not a guest
	MigratingOut     State = "migrating out"     // shared with the destination of a migration
	IncomingReserved State = "incoming reserved" // shared with the source after the migrate hook
	IncomingPrepared State = "incoming prepared" // the prepare hook has confirmed the grant
	MigratingIn      State = "migrating in"      // the incoming QEMU has been observed
	Releasing        State = "releasing"         // awaiting deactivation
)

// StateOf returns the state of a hold.
func StateOf(h model.Hold) State {
	incoming := h.Phase == model.PhaseIncoming
	switch {
	case h.Phase == "":
		return Absent
	case h.Phase == model.PhaseEnding:
		return Releasing
	case h.Phase == model.PhaseLent:
		return MigratingOut
	case incoming && h.Attempt.Seen:
		return MigratingIn
	case incoming && h.Prepared:
		return IncomingPrepared
	case incoming:
		return IncomingReserved
	case h.Attempt.Seen || !model.IsGuest(h.Owner):
		return Active
	case h.Attempt.AnsweredMillis > 0:
		return Starting
	}
	return Acquiring
}

// Event is a reason for a hold to change its state; see Tx.Apply.
type Event string

// The events of a hold.
const (
	Acquire      Event = "acquire"       // an owner needs the volume
	Reserve      Event = "reserve"       // an incoming migration needs the volume
	Allow        Event = "allow"         // a hook call was allowed
	Prepare      Event = "prepare"       // the source has confirmed the grant
	Observe      Event = "observe"       // the guest's QEMU is running
	Share        Event = "share"         // an outgoing migration begins
	EndMigration Event = "end migration" // the migration is over and the guest is on this host
	Release      Event = "release"       // the owner no longer needs the volume
	Rollback     Event = "rollback"      // a failed operation restores the previous hold
)

// transitions lists the states in which each event applies (nil for all), and its effect.
var transitions = map[Event]struct {
	from  []State
	apply func(*Tx, *model.Hold)
}{
	Acquire:  {nil, func(_ *Tx, h *model.Hold) { h.Phase = model.PhaseHeld }},
	Reserve:  {nil, func(_ *Tx, h *model.Hold) { h.Phase = model.PhaseIncoming }},
	Rollback: {nil, func(*Tx, *model.Hold) {}},
	Allow: {
		[]State{Acquiring, Starting, IncomingReserved, IncomingPrepared},
		func(tx *Tx, h *model.Hold) { h.Attempt.AnsweredMillis = tx.env.UptimeMillis() },
	},
	Prepare: {
		[]State{IncomingReserved, IncomingPrepared, MigratingIn},
		func(_ *Tx, h *model.Hold) { h.Prepared, h.Attempt.Seen = true, false },
	},
	Observe: {
		[]State{Acquiring, Starting, IncomingReserved, IncomingPrepared},
		func(_ *Tx, h *model.Hold) { h.Attempt.Seen = true },
	},
	Share: { // only a running guest migrates
		[]State{Acquiring, Starting, Active, MigratingOut},
		func(tx *Tx, h *model.Hold) { h.Phase, h.Attempt.Seen, h.Since = model.PhaseLent, true, tx.now() },
	},
	EndMigration: {
		[]State{MigratingOut, MigratingIn},
		func(tx *Tx, h *model.Hold) { h.Phase, h.Grant, h.Since = model.PhaseHeld, model.Grant{}, tx.now() },
	},
	Release: {
		[]State{Acquiring, Starting, Active, MigratingOut, IncomingReserved, IncomingPrepared, MigratingIn},
		func(tx *Tx, h *model.Hold) { h.Phase, h.Since = model.PhaseEnding, tx.now() },
	},
}
