package gate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/libvirt/running"
)

const (
	// pollInterval separates the reads of the state while the gate waits for virtlvmd.
	pollInterval = 20 * time.Millisecond
	// markTimeout bounds the read of a Mark that only confirms the status file.
	markTimeout = 5 * time.Second
)

// departureOf ignores the Departure of an earlier QEMU.
func departureOf(state State, guest Guest) *OutgoingMigration {
	if state.Departure == nil || state.Departure.PID != guest.PID {
		return nil
	}
	return state.Departure
}

// Survived reports whether a guest runs although its migration has ended, and the destination has not taken over. Only
// a failure before the switchover leaves that state without the gate's consent.
func (d *OutgoingMigration) Survived(status running.Guest) bool {
	return status.State == "running" && !d.Owns(status.Job) && d.Outcome != TakenOver
}

// transferring reports whether the migration has not yet reached its switchover, according to the status file. libvirt
// stores the next phase before it lets the destination run, but also goes on if it cannot.
func (d *OutgoingMigration) transferring(job running.Job) bool {
	early := job.Phase == "begin3" || job.Phase == "perform3"
	return early && d.Owns(job) && d.Outcome != TakenOver
}

// noteSurvival follows a pause, before libvirt has stored it. That is the last chance to see that the guest has survived a failed
// migration while virtlvmd was down.
func (g *Gate) noteSurvival(guest Guest) error {
	state, err := g.Store.Read(guest.UUID)
	if err != nil {
		return err
	}
	d := departureOf(state, guest)
	if d == nil {
		return nil
	}
	status, err := running.ReadSummary(g.StatusDir, guest.Name)
	if err != nil || !d.Survived(status) {
		return err
	}
	return g.Store.UpdateDeparture(guest.UUID, d, (*OutgoingMigration).Continue)
}

// admitSource decides for the source of a migration. status is zero if it is unreadable.
func (g *Gate) admitSource(ctx context.Context, guest Guest, d *OutgoingMigration, status running.Guest) error {
	if d.Survived(status) {
		return nil
	}
	if d.transferring(status.Job) {
		err := g.openEarly(ctx, guest, d)
		if err == nil {
			return nil
		}
		g.Log.Warn("the status file of a migration's source may be outdated", "guest", guest.Name, "err", err)
	}
	d, err := g.awaitEvidence(ctx, guest)
	if err != nil || d == nil {
		return err
	}
	if d.Outcome == Undecided && !d.Open {
		if err := g.readMark(ctx, guest, d); err != nil {
			g.Log.Warn("cannot determine whether the destination has taken over", "guest", guest.Name, "err", err)
		}
	}
	if d.Open && d.Outcome != TakenOver {
		return nil
	}
	refusal := refusalOf(guest, d)
	g.restrain(ctx, guest, d, status)
	return refusal
}

func refusalOf(guest Guest, d *OutgoingMigration) error {
	switch d.Outcome {
	case TakenOver:
		return fmt.Errorf("guest %s was migrated to %s, and this copy is stale; run %s on this host",
			guest.Name, d.Peer, api.Advise("virsh destroy %s", guest.Name))
	case NeverRan:
		return fmt.Errorf("guest %s has no exclusive locks yet after its failed migration to %s; see 'virtlvm status'", guest.Name, d.Peer)
	case Undecided:
	}
	return fmt.Errorf("guest %s may have run on %s since its migration, and stays paused until virtlvmd has ruled that out; "+
		"see 'virtlvm status'", guest.Name, d.Peer)
}

var errTakenOver = errors.New("the destination has taken over")

// openEarly lets a source continue whose status file shows a failure before the switchover. In case that file is outdated, it
// requires that QEMU has not given up its images, which it does before it sends the last of the guest. libvirt can have
// reactivated them since, so it also looks for a takeover, and records the decision, so that a later announcement is refused.
func (g *Gate) openEarly(ctx context.Context, guest Guest, d *OutgoingMigration) error {
	if d.Open {
		return nil
	}
	active, err := g.QEMU.ImagesActive(guest)
	if err != nil {
		return err
	}
	if !active {
		return errors.New("QEMU has completed the transfer")
	}

	reading, cancel := context.WithTimeout(ctx, markTimeout)
	defer cancel()
	if err := g.readMark(reading, guest, d); err != nil {
		return err
	}
	if d.Outcome == TakenOver {
		return errTakenOver
	}

	err = g.Store.UpdateDeparture(guest.UUID, d, func(d *OutgoingMigration) { d.Open = d.Outcome != TakenOver })
	if err == nil && !d.Open {
		return errTakenOver
	}
	return err
}

// awaitEvidence returns the Departure once it is decided or Patience has passed, and nil if virtlvmd has settled it.
func (g *Gate) awaitEvidence(ctx context.Context, guest Guest) (*OutgoingMigration, error) {
	deadline := time.Now().Add(g.Patience)
	for {
		state, err := g.Store.Read(guest.UUID)
		if err != nil {
			return nil, err
		}
		d := departureOf(state, guest)
		decided := d == nil || d.Open || d.Outcome == TakenOver
		if decided || !time.Now().Before(deadline) || !wait.Sleep(ctx, pollInterval) {
			return d, nil
		}
	}
}

// readMark learns of a takeover without virtlvmd. d then has that outcome, even if it cannot be stored.
func (g *Gate) readMark(ctx context.Context, guest Guest, d *OutgoingMigration) error {
	if d.Mark.IsZero() || d.Retracted {
		return nil
	}
	set, err := d.Mark.IsSet(ctx, g.LVM)
	if err != nil || !set {
		return err
	}
	d.TakeOver()
	return g.Store.UpdateDeparture(guest.UUID, d, (*OutgoingMigration).TakeOver)
}
