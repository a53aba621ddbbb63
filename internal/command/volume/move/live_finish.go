package move

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
)

// observedDisk is a disk with its current state and destination.
type observedDisk struct {
	moveDisk
	diskStatus
	dst destState
}

// finishRunning concludes a live move. The running guest's disks decide the outcome or, if it has stopped, its
// definition, which libvirt updates at the pivot. No disk pivots until all are synchronized.
func (k mover) finishRunning(ctx context.Context, c command.Command, p movePlan, s command.Status) (command.Verdict, error) {
	var disks []observedDisk
	copies, behind, ended, pivoted := 0, 0, 0, 0
	for _, d := range p.Disks {
		dst, err := k.dest(ctx, c.Key, d)
		if err != nil {
			return command.Verdict{}, err
		}
		at, err := k.observe(p, d, dst.ID)
		if err != nil {
			return command.Verdict{}, err
		}
		disks = append(disks, observedDisk{d, at, dst})
		switch {
		case at.foreign:
			return deps.NotYet("waiting for another block job on disk %s of guest %s to finish", d.target(), p.Guest), nil
		case at.mirror && d.toFile() && !dst.exists: // QEMU keeps writing to a deleted file
			return deps.NotYet("%s has become unavailable", d.Dest), k.Virt.AbortBlockJob(ctx, p.UUID, d.target())
		case at.mirror && !at.ready:
			copies, behind = copies+1, behind+1
		case at.mirror:
			copies++
		case at.disk == onSource:
			ended++
		case at.disk == onDest:
			pivoted++
		}
	}
	if behind > 0 || copies > 0 && pivoted == 0 && (c.Cancelled != "" || ended > 0) {
		if err := k.commitSwitch(ctx, p.work(c.Key), p, disks, nil); err != nil { // an earlier attempt may have paused the guest
			return command.Verdict{}, err
		}
	}
	switch {
	case copies > 0 && pivoted == 0 && (c.Cancelled != "" || ended > 0):
		return deps.NotYet("the copy of %s is being aborted", names(p.Disks)), k.abort(ctx, p)
	case behind > 0:
		return deps.NotYet("the copy of %s is not synchronized yet", names(p.Disks)), nil
	}
	return k.settleDisks(ctx, c, p, disks, s)
}

// settleDisks pivots the synchronized disks, then completes or rolls back each disk.
func (k mover) settleDisks(ctx context.Context, c command.Command, p movePlan, disks []observedDisk, s command.Status) (command.Verdict, error) {
	var moved, notes []string
	var failed []moveDisk
	var defined redefinition
	why := ""
	// Pivot all disks first: a guest's locks are not released while it has a block job.
	if err := k.pivot(ctx, p.work(c.Key), p, disks); err != nil {
		return command.Verdict{}, err
	}
	for _, d := range disks {
		complete, reason, err := k.onDest(ctx, d, c.Key)
		switch {
		case err != nil:
			return command.Verdict{}, err
		case complete:
			wait, err := k.complete(ctx, c, p, d, &defined)
			if err != nil || wait != "" {
				return deps.NotYet("%s", wait), err
			}
			moved = append(moved, fmt.Sprintf("disk %s of guest %s is on %s; %s", d.target(), p.Guest, d.Dest, d.leftover(c.Key, "is inactive and tagged")))
		case reason == "":
			return deps.NotYet("%s, and it cannot be determined whether %s or %s has the current data; check both and the guest's definition, then run 'virtlvm command resolve'", d.disk, d.Volume, d.Dest), nil
		default:
			if late, err := k.beginsLate(ctx, p, d); err != nil || late {
				return deps.NotYet("libvirt has only just started to copy %s", d.Volume), err
			}
			note, err := k.rollBack(ctx, p.work(c.Key), d)
			if err != nil {
				return command.Verdict{}, err
			}
			failed, notes, why = append(failed, d.moveDisk), append(notes, note), reason
		}
	}
	if len(failed) == 0 {
		return defined.verdict(strings.Join(moved, "; ")), nil
	}
	switch {
	case c.Cancelled != "":
		why = c.Cancellation()
	case s.Began != nil:
		why = s.Began.Error()
	}
	if len(moved) > 0 {
		notes = append(notes, "; however, "+strings.Join(moved, "; ")+defined.notes)
	}
	return deps.NotDone("cannot move %s: %s; guest %s continues to use %s%s", fromTo(failed), why, p.Guest, names(failed), strings.Join(notes, "")), nil
}

// onDest reports whether a disk without a block copy is on its destination. If not, why is the reason, or "" if the
// location cannot be determined.
func (k mover) onDest(ctx context.Context, d observedDisk, key string) (is bool, why string, err error) {
	made := d.dst.created
	switch {
	case d.disk == onDest:
		return true, "", nil
	case d.disk == onSource && d.toFile():
		return false, "the block copy ended before it was synchronized (check that the destination is available and has free space)", nil
	case d.disk == onSource:
		return false, "the block copy ended before it was synchronized", nil
	case d.dst.undone():
		return false, "the guest stopped before it had switched", nil
	case made && !d.dst.incomplete:
		return true, "", nil // complete removed the tag; the guest has since stopped or migrated
	case !made:
		// The source is tagged at the pivot, so the destination was current and was removed later.
		src, err := k.source(ctx, key, d.moveDisk)
		if err != nil || src.superseded {
			return false, "", err
		}
	}
	at, _, err := k.definedAt(d.moveDisk, d.Users[0], d.dst.ID)
	switch {
	case err == nil && d.dst.pivot && at != onDest && k.sourceCurrent(ctx, key, d.moveDisk):
	case err != nil || d.dst.pivot:
		return err == nil && at == onDest, "", err
	case made && at == onDest:
		// An operator has pivoted the disk, or changed the definition.
		return false, "", nil
	}
	return false, fmt.Sprintf("%s, and the copy was never synchronized", d.disk), nil
}

// beginsLate reports whether libvirt has a block copy that the status file does not show yet. libvirt answers the
// query only after an earlier request that timed out has finished.
func (k mover) beginsLate(ctx context.Context, p movePlan, d observedDisk) (bool, error) {
	if d.disk != onSource {
		return false, nil
	}
	job, err := k.Virt.BlockJob(ctx, p.UUID, d.target())
	if deps.OutcomeUnknown(ctx, err) {
		return false, err
	}
	return err == nil && job.Found && job.Copy, nil
}

// complete updates the tags, locks and definitions after a pivot.
func (k mover) complete(ctx context.Context, c command.Command, p movePlan, d observedDisk, defined *redefinition) (wait string, err error) {
	w := p.work(c.Key)
	// An operator may have pivoted. Once the destination is complete, the source may have been reused.
	if d.dst.incomplete {
		if err := k.supersede(ctx, w, d.moveDisk); err != nil {
			return "", err
		}
	}
	if err := k.Engine.Settle(ctx, p.UUID); err != nil {
		return "", err
	}
	at, err := k.observe(p, d.moveDisk, d.dst.ID)
	if err != nil {
		return "", err
	}
	if at.disk == onDest && !d.toFile() && !k.heldBy(d.dst.ID, p.UUID) {
		return fmt.Sprintf("guest %s does not hold the lock on %s yet", p.Guest, d.Dest), nil
	}
	if err := k.markComplete(ctx, w, p, d.moveDisk, d.dst, defined); err != nil || d.fromFile() {
		return "", err
	}
	src, err := k.source(ctx, c.Key, d.moveDisk)
	if err != nil || !src.exists {
		return "", err
	}
	a, err := k.Engine.StateOf(ctx, src.Volume)
	if err == nil && !a.Is(model.ModeOff) {
		wait = fmt.Sprintf("the source %s is still %s on %s", d.Volume, a, k.Host)
	}
	return wait, err
}

func (k mover) heldBy(id model.VolumeID, uuid string) bool {
	return slices.ContainsFunc(k.Engine.HoldsOf(id), func(h model.Hold) bool { return h.Owner == uuid && h.Phase == model.PhaseHeld })
}

// rollBack leaves the guest as it is and removes the destination. The source loses its superseded tag only if this
// command set it, because another move may have done so while this host was down.
func (k mover) rollBack(ctx context.Context, w activation.Work, d observedDisk) (note string, err error) {
	if d.dst.pivot || d.toFile() && d.disk == onSource {
		if err := k.retagSource(ctx, w, d.moveDisk, nil, d.outdatedTags()); err != nil {
			return "", err
		}
	}
	if err := k.undoDefinition(ctx, d.moveDisk, d.dst); err != nil {
		return "", err
	}
	// End the guest's hold on the destination.
	if err := k.Engine.Settle(ctx, w.Guest); err != nil {
		return "", err
	}
	return k.output(w, d.moveDisk).Discard(ctx)
}
