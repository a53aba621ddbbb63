package register

import (
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/membership"
	"virtlvm/internal/command/shared/refuse"
)

// For a guest that is not registered, guest.resolve runs on the host to keep, and gives its disks to the other hosts.

// selectsCopy reports whether a request selects a host's copy of a guest that has no registration.
func (k resolve) selectsCopy(ctx context.Context, args api.ResolveEditArgs) bool {
	_, err := k.FindRegistered(ctx, args.Guest)
	keepsHost := args.Keep != api.KeepStored && api.CheckHostName(args.Keep) == nil
	return api.KindOf(err) == api.KindNotFound && keepsHost
}

// resolvesCopies reports whether planCopies has made a plan. Only such a plan names no record.
func resolvesCopies(plan membership.Plan) bool { return plan.Record == "" }

func (k resolve) planCopies(ctx context.Context, args api.ResolveEditArgs) (command.Plan, error) {
	guest, err := k.Lookup().Resolve(ctx, args.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	kept, _ := guest.On(k.Host)
	plan := membership.Plan{Guest: kept.Name, UUID: guest.UUID, Keep: k.Host}
	if err := k.planSwitches(ctx, guest, &plan); err != nil {
		return command.Plan{}, err
	}

	switch {
	case args.Keep != k.Host:
		return command.Plan{}, refuse.BadRequest("the definition to keep is on %s, not on %s; omit --host", args.Keep, k.Host)
	case !kept.Defined:
		return command.Plan{}, refuse.BadRequest("guest %s is not defined on %s; see %s", args.Guest, k.Host, api.Advise("virtlvm list"))
	case guest.SavedOn != "" && guest.SavedOn != k.Host:
		return command.Plan{}, guest.CheckNotSaved()
	}
	if !plan.Switches {
		if err := k.checkCopy(ctx, kept); err != nil {
			return command.Plan{}, err
		}
	}

	guest.Copy = kept // so that the other copies are compared with this one
	if differences := guest.Differences(); len(differences) > 0 {
		plan.Note += "; before, " + strings.Join(differences, "; ")
	}
	return plan.CommandPlan(), nil
}

func (k resolve) finishCopies(ctx context.Context, r *membership.Run) error {
	if err := k.spreadCopy(ctx, r.Key, r.Plan); err != nil {
		return r.Fail(ctx, err)
	}
	done := kind.Done("guest %s has the disks that are defined on %s", r.Plan.Guest, r.Plan.Keep)
	return kind.WithNotes(done, command.NoteOf(r.Plan.Note))
}

// spreadCopy makes the disks of this host's copy those of the guest on every host. That copy keeps its own NVRAM and TPM state
// only if no newer one can be had.
func (k resolve) spreadCopy(ctx context.Context, key string, plan membership.Plan) error {
	if err := k.Registry.States().Choose(ctx, plan.Guest, plan.UUID); err != nil {
		return err
	}
	if plan.Switches {
		if err := k.chooseDisks(ctx, key, plan); err != nil {
			return err
		}
	}
	guest := definition.Guest{Name: plan.Guest, UUID: plan.UUID}
	if err := k.Editor().Edit(ctx, key, guest, definition.DisksAsHere()); err != nil {
		return err
	}
	k.Editor().Unlock(ctx, key, guest) // an interrupted attempt may have locked it
	return nil
}
