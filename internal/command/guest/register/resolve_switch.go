package register

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/membership"
	"virtlvm/internal/command/shared/refuse"
)

// If a guest has stopped while libvirt could switch its disks, guest.resolve also declares the chosen definition current.

// planSwitches sets plan.Switches if this host's definition of a stopped guest has a switch that is undecided. It adds to
// the note what the choice of that definition gives up.
func (k resolve) planSwitches(ctx context.Context, guest lookup.Guest, plan *membership.Plan) error {
	if guest.Running() {
		return nil
	}
	dom, err := k.Local().Definition(plan.Guest, plan.UUID)
	if dom == nil { // err is nil if the guest is not defined here
		return err
	}

	undecided, loss, err := k.Engine.UndecidedSwitches(ctx, dom)
	if err != nil {
		return err
	}
	plan.Switches = len(undecided) > 0
	if loss != "" {
		plan.Note += "; " + loss
	}
	return nil
}

// planStored plans the decision of a switch for a registered guest without conflicts. Every host that has answered has the
// stored definition, so keep may name any of them.
func (k resolve) planStored(ctx context.Context, guest lookup.Guest, plan membership.Plan, keep string) (command.Plan, error) {
	if err := k.planSwitches(ctx, guest, &plan); err != nil {
		return command.Plan{}, err
	}
	if !plan.Switches {
		return command.Plan{}, refuse.BadRequest("the definition of %s has no conflicting edits", plan.Guest)
	}
	if _, answered := guest.On(keep); !answered && keep != api.KeepStored {
		return command.Plan{}, refuse.BadRequest("the definition of %s on %q is unavailable; start that host, or specify --keep %s",
			plan.Guest, keep, api.KeepStored)
	}
	if err := guest.CheckCurrent(); err != nil {
		return command.Plan{}, err
	}
	return plan.CommandPlan(), nil
}

// chooseDisks decides the guest's switches in favour of this host's definition. key is the command's key.
func (k resolve) chooseDisks(ctx context.Context, key string, plan membership.Plan) error {
	dom, err := k.Local().Definition(plan.Guest, plan.UUID)
	if err != nil {
		return err
	}
	if dom == nil {
		return refuse.InUse("the guest is no longer defined on %s; repeat the command", k.Host)
	}
	return k.Engine.ChooseDisks(ctx, key, dom)
}
