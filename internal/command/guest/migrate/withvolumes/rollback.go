package withvolumes

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/inventory"
)

// aftermath is what a migration that was judged a failure has left of the guest.
type aftermath int

const (
	// copiesChosen means that the copies are the guest's disks after all.
	copiesChosen aftermath = iota + 1
	// guestGone means that this host no longer has the guest, and the destination does not define it with the copies.
	guestGone
	// mayHaveRunOnBoth means that this host has the guest, which may also have written the copies.
	mayHaveRunOnBoth
	// copiesInUse means that a QEMU process or a hold of the guest remains on the destination.
	copiesInUse
	// copiesUnused means that this host has the guest, and the destination has not run it with the copies.
	copiesUnused
)

// aftermathOf combines the tags of the sources, the guest on this host, and the destination's answer.
func (k Mover) aftermathOf(plan Plan, sources sourceTags, there usage) (aftermath, error) {
	dom, _, err := k.Local().Find(plan.Guest)
	goneHere := inventory.IsGone(err)
	if err != nil && !goneHere {
		return 0, err
	}
	// The record of a registered guest brings the destination's definition here.
	usesCopiesHere := slices.ContainsFunc(plan.disks(), func(img image) bool { return refersTo(dom, img.Copy) })
	gaveUpSources := goneHere || usesCopiesHere

	switch {
	case len(sources.retired) > 0: // an earlier attempt or a recovery has decided
		return copiesChosen, nil
	case there.Defined && gaveUpSources:
		return copiesChosen, nil
	case goneHere:
		return guestGone, nil
	case there.Written:
		return mayHaveRunOnBoth, nil
	case there.Running:
		return copiesInUse, nil
	}
	return copiesUnused, nil
}

// rollBack removes the copies after a failure, unless they may contain the guest's latest data.
func (k Mover) rollBack(ctx context.Context, cmd command.Command, plan Plan, failure conclusion, there usage) (conclusion, error) {
	sources, err := k.readSources(ctx, cmd, plan)
	if err != nil {
		return failure, err
	}
	state, err := k.aftermathOf(plan, sources, there)
	if err != nil {
		return failure, err
	}

	switch state {
	case copiesChosen:
		arrival := kind.Done("guest %s is defined on %s with the copies of its disks", plan.Guest, plan.To)
		return k.commit(ctx, cmd, plan, conclusion{Outcome: arrival})
	case guestGone: // a start decides about the sources
		failure.Notes = append(failure.Notes, plan.leftovers()...)
		return failure, nil
	case mayHaveRunOnBoth:
		choose := kind.Undecided("guest %s may have run on both %s and %s, each with its own disks; stop and undefine it on the host "+
			"whose disks you do not want (unregister it first, if it is registered), and the command will finish", plan.Guest, plan.From, plan.To)
		return conclusion{Outcome: choose}, nil
	case copiesInUse:
		return conclusion{Outcome: kind.Undecided("guest %s still uses the incomplete copies on %s", plan.Guest, plan.To)}, nil
	case copiesUnused:
		return k.discardCopies(ctx, cmd, plan, failure, sources.leaving)
	}
	return failure, fmt.Errorf("cannot roll back the migration of %s: unknown state %d", plan.Guest, state)
}

// discardCopies has the destination remove the definition that the migration has left there and the copies, and then
// makes the leaving sources the guest's disks again.
func (k Mover) discardCopies(
	ctx context.Context, cmd command.Command, plan Plan, failure conclusion, leaving []model.Volume,
) (conclusion, error) {
	if len(leaving) > 0 && !k.stayed(plan) {
		if err := k.checkNotMovedOn(ctx, plan); err != nil {
			return failure, err
		}
	}

	// A definition that was sent ahead still has the old disks, so callDiscard would not recognize it.
	failure.Notes = append(failure.Notes, k.migration().WithdrawStateSentAhead(ctx, cmd, plan.MigrationPlan)...)

	note, err := callDiscard.Do(ctx, k.peers(), plan.To, plan.request(cmd))
	if err != nil {
		return failure, err
	}
	failure.Notes = append(failure.Notes, "the guest keeps its disks on "+plan.From, command.NoteOf(note).Message)
	return failure, keepSources(ctx, k.Deps, plan.leaving(cmd), leaving)
}

// checkNotMovedOn fails if a third host has the guest with the copies, as it may after a long absence of this one.
// It also fails if a host does not answer.
func (k Mover) checkNotMovedOn(ctx context.Context, plan Plan) error {
	answers, err := k.Lookup().Everywhere(ctx, lookup.Query{UUID: plan.UUID})
	if err != nil {
		return err
	}

	usesCopy := func(disk lookup.Disk) bool {
		return slices.ContainsFunc(plan.disks(), func(img image) bool { return slices.Contains(disk.Layers, img.Copy.name()) })
	}
	for _, guest := range answers.Copies {
		if slices.ContainsFunc(guest.Disks, usesCopy) {
			return refuse.InUse("guest %s uses the copies on %s; undefine it on %s, and the command will finish", plan.Guest, guest.Host, plan.From)
		}
	}
	return answers.Err()
}

// leftovers returns a note that names the copies that a failed command has not removed, if there are any.
func (p Plan) leftovers() []string {
	var names []string
	for _, img := range p.Images {
		if !img.Copy.Exists {
			names = append(names, img.Copy.name())
		}
	}
	if len(names) == 0 {
		return nil
	}
	note := fmt.Sprintf("copies that are marked as incomplete may remain on %s: %s; delete them there unless the guest uses them",
		p.To, strings.Join(names, ", "))
	return []string{note}
}
