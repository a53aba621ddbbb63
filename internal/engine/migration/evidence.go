package migration

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/libvirt/running"
)

// endedDeparture returns the Departure of a guest whose migration has ended. It is nil if another one has begun, or if
// an earlier release issued the grant.
func (mo *Monitor) endedDeparture(uuid string) (*gate.OutgoingMigration, running.Guest, error) {
	state, err := mo.Gate.Read(uuid)
	if err != nil || state.Departure == nil {
		return nil, running.Guest{}, err
	}
	snap, err := mo.Guests.Observe()
	g := snap.ByUUID[uuid]
	if err != nil || g.PID != state.Departure.PID || handoff.Granted(model.Grant{ID: state.Departure.Grant}, g.Job) {
		return nil, g, err
	}
	return state.Departure, g, nil
}

// gatherEvidence updates and returns the endedDeparture of a paused source, without the network.
func (mo *Monitor) gatherEvidence(ctx context.Context, uuid string) (*gate.OutgoingMigration, error) {
	d, g, err := mo.endedDeparture(uuid)
	if d == nil || d.Open || d.Outcome != gate.Undecided {
		return d, err
	}
	outcome, err := mo.readSAN(ctx, uuid, d.Mark)
	if outcome != gate.Undecided {
		return d, mo.conclude(uuid, d, outcome)
	}
	if d.Owns(g.Job) { // libvirt may be waiting at the gate, and would not answer
		return d, err
	}
	// After a complete transfer, QEMU stays in the state "postmigrate" until it is resumed or reset.
	state, stateErr := mo.Libvirt.RunState(ctx, uuid)
	if slices.Contains([]string{"paused", "io-error", "watchdog", "guest-panicked"}, state) {
		return d, mo.Gate.UpdateDeparture(uuid, d, func(d *gate.OutgoingMigration) { d.Open = true })
	}
	return d, errors.Join(err, stateErr)
}

// announced reports whether the destination is known to have announced its takeover. d may be nil.
func (mo *Monitor) announced(ctx context.Context, d *gate.OutgoingMigration) bool {
	if d == nil || d.Mark.IsZero() || d.Outcome != gate.Undecided {
		return takenOver(d)
	}
	set, err := d.Mark.IsSet(ctx, mo.LVM)
	if err != nil {
		mo.Log.Warn("cannot read the SAN's record of a migration", "to", d.Peer, "err", err)
	}
	return set
}

// conclude stores an outcome. Only a retraction undoes a takeover, also one that was announced meanwhile. d may be nil.
func (mo *Monitor) conclude(uuid string, d *gate.OutgoingMigration, outcome gate.Outcome) error {
	if d == nil {
		return nil
	}
	return mo.Gate.UpdateDeparture(uuid, d, func(d *gate.OutgoingMigration) {
		if d.Outcome != gate.TakenOver && !d.Retracted {
			d.Outcome = outcome
		}
	})
}

// readSAN reads the leases before the mark. The destination can set the mark for as long as it has its locks.
func (mo *Monitor) readSAN(ctx context.Context, uuid string, mark gate.Mark) (gate.Outcome, error) {
	if mark.IsZero() {
		return gate.Undecided, nil
	}
	alone, leaseErr := mo.soleHolder(ctx, uuid, mark.VG)
	set, err := mark.IsSet(ctx, mo.LVM)
	switch {
	case err != nil:
		return gate.Undecided, err
	case set:
		return gate.TakenOver, nil
	case alone:
		return gate.NeverRan, nil
	}
	return gate.Undecided, leaseErr
}

// soleHolder reports whether no other host that may be alive locks a guest's exclusive volumes in a VG.
func (mo *Monitor) soleHolder(ctx context.Context, uuid, vg string) (bool, error) {
	var held []model.Volume
	for _, h := range exclusiveOf(mo.Holds.HoldsBy(uuid)) {
		if h.VG() == vg {
			held = append(held, h.Target())
		}
	}
	if _, err := mo.Catalog.List(ctx, vg); err != nil {
		return false, err
	}
	volumes := mo.Catalog.CachedLocks(vg, held)
	if len(held) == 0 || len(volumes) != len(held) {
		return false, errors.New("cannot find the leases of the guest's volumes in " + vg)
	}
	holders, err := mo.Cluster.Locks.HoldersOf(ctx, vg, volumes, locking.Hints{})
	if err != nil {
		return false, err
	}
	for _, v := range volumes {
		// Without this host's own lock, a third host could have written the volume.
		if len(holders[v.LockLV]) != 1 || !holders[v.LockLV][0].Self {
			return false, nil
		}
	}
	return true, nil
}
