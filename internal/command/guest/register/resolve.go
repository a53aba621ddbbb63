package register

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/membership"
)

// resolve is guest.resolve.
type resolve struct{ membership.Base }

func (k resolve) Place(ctx context.Context, a api.ResolveEditArgs) (string, error) {
	if k.unregistered(ctx, a) {
		return a.Keep, nil
	}
	return k.RecordHolder(ctx, a.Guest), nil
}

func (k resolve) Plan(ctx context.Context, a api.ResolveEditArgs) (command.Plan, error) {
	if k.unregistered(ctx, a) {
		return k.planCopies(ctx, a)
	}
	// Hosts submit their pending edits when they are asked for the guest. Those edits are then among the choices.
	g, err := k.Lookup().Identify(ctx, lookup.Query{Name: a.Guest})
	if err != nil && !deps.IsNotFound(err) {
		return command.Plan{}, err
	}
	e, p, err := k.FindReadable(ctx, a.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	choices := append(e.Guest.ConflictHosts(), api.KeepStored)
	switch _, waiting := e.Volume.HasTagOf(model.TagEdited); {
	case len(choices) == 1 && !waiting:
		return k.planStored(ctx, g, p, a.Keep)
	case a.Keep == api.KeepStored:
	case slices.Contains(choices, a.Keep):
		p.Keep = a.Keep
	case a.Keep == "" || a.Keep != e.Guest.Definition.Host:
		return command.Plan{}, deps.BadRequest("there is no conflicting edit of %s from %q; specify --keep %s", e.Name, a.Keep, strings.Join(choices, " or --keep "))
	}
	return p.Encode()
}

func (k resolve) Finish(ctx context.Context, c command.Command, p membership.Plan, _ command.Status) (command.Verdict, error) {
	if p.Record == "" {
		return k.finishCopies(ctx, c, p)
	}
	done := deps.Done("guest %s keeps its stored definition%s", p.Guest, p.Note)
	if p.Keep != "" {
		done = deps.Done("guest %s has the definition that was edited on %s", p.Guest, p.Keep)
	}
	return k.Perform(ctx, c, "resolve the edits of "+p.Guest, done, func() error {
		if p.Switches {
			return k.chooseDisks(ctx, c.Key, p)
		}
		return k.Registry.Resolve(ctx, p.UUID, p.Keep)
	})
}

func (k resolve) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	if p := (membership.Plan{}); deps.DecodePlan(c, &p) == nil && p.Record == "" {
		return deps.NotDone("%s became unavailable, so other hosts may still have their own disks for guest %s; see 'virtlvm status'", c.Executor, p.Guest), nil
	}
	return k.InvestigateRecord(ctx, c, func(e registration.Entry, registered bool, p membership.Plan) bool {
		return registered && len(e.Guest.Conflicts) == 0 && !p.Switches
	})
}
