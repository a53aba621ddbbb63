package register

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/membership"
)

// If a guest has stopped while libvirt could switch its disks, guest.resolve also declares the chosen definition current.

// planSwitches adds that decision to a plan, if it is due for this host's definition.
func (k resolve) planSwitches(ctx context.Context, g lookup.Guest, p *membership.Plan) error {
	if g.Running() {
		return nil
	}
	dom, err := k.Local().Definition(p.Guest, p.UUID)
	if dom == nil {
		return err
	}
	carriers, loss, err := k.Engine.UndecidedSwitches(ctx, dom)
	p.Switches = len(carriers) > 0
	if loss != "" {
		p.Note += "; " + loss
	}
	return err
}

// planStored plans that decision for a registered guest without conflicts. Every host that has answered has the stored definition.
func (k resolve) planStored(ctx context.Context, g lookup.Guest, p membership.Plan, keep string) (command.Plan, error) {
	if err := k.planSwitches(ctx, g, &p); err != nil {
		return command.Plan{}, err
	}
	if !p.Switches {
		return command.Plan{}, deps.BadRequest("the definition of %s has no conflicting edits", p.Guest)
	}
	if _, answered := g.On(keep); !answered && keep != api.KeepStored {
		return command.Plan{}, deps.BadRequest("the definition of %s on %q is unavailable; start that host, or specify --keep %s",
			p.Guest, keep, api.KeepStored)
	}
	if err := g.CheckCurrent(); err != nil {
		return command.Plan{}, err
	}
	return p.Encode()
}

func (k resolve) chooseDisks(ctx context.Context, key string, p membership.Plan) error {
	if !p.Switches {
		return nil
	}
	dom, err := k.Local().Definition(p.Guest, p.UUID)
	if err != nil {
		return err
	}
	if dom == nil {
		return deps.InUse("the guest is no longer defined on %s; repeat the command", k.Host)
	}
	return k.Engine.ChooseDisks(ctx, key, dom)
}
