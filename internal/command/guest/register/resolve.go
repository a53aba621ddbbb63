package register

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/membership"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/inventory"
)

// resolve implements guest.resolve, which chooses one of a guest's definitions. It deals with three cases: conflicting
// edits of a registered guest (this file), differing copies of a guest that is not registered (resolve_copies.go), and
// disks that libvirt may have switched as the guest stopped (resolve_switch.go). Finish does all the work.
//
// Steps:
//  1. If a switch of disks is undecided, lock the disks of the chosen definition and change the tags in its favour. For a
//     registered guest, that is all.
//  2. For conflicting edits, keep a copy of each, store the choice in the record, and remove the tags that make the
//     record wait for an edit.
//  3. For a guest that is not registered, make this host's copy the current one, and give its disks to the other hosts.
//
// Commit point: the change of the tags in step 1, and the write of the record in step 2. Step 3 changes one host at a time.
//
// After a crash: a restarted daemon repeats Finish. A restarted host does not, and no other host continues the work. The
// command then counts as done only for conflicting edits, and only if the record has no conflict left and awaits no edit.
type resolve struct{ membership.Base }

func (k resolve) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.ResolveEditArgs, membership.Plan]{
		Brief:    true,
		Place:    k.place,
		Plan:     k.plan,
		Explain:  k.explain,
		Action:   k.action,
		Work:     k.work,
		Judge:    k.judge,
		Evidence: membership.Evidence[api.ResolveEditArgs],
		Result:   membership.Result,
	})
}

func (resolve) action(plan membership.Plan) string {
	if resolvesCopies(plan) {
		return "resolve the definitions of " + plan.Guest
	}
	return "resolve the edits of " + plan.Guest
}

func (k resolve) work(plan membership.Plan) kind.Work[membership.Plan] {
	if resolvesCopies(plan) {
		return kind.Direct(k.finishCopies)(plan)
	}
	return kind.Direct(k.finishEdits)(plan)
}

func (k resolve) place(ctx context.Context, args api.ResolveEditArgs) (string, error) {
	if k.selectsCopy(ctx, args) {
		return args.Keep, nil
	}
	return k.RecordHolder(ctx, args.Guest), nil
}

func (k resolve) plan(ctx context.Context, args api.ResolveEditArgs) (command.Plan, error) {
	if k.selectsCopy(ctx, args) {
		return k.planCopies(ctx, args)
	}

	// Hosts submit their pending edits when they are asked for the guest. Those edits are then among the choices.
	guest, err := k.Lookup().Identify(ctx, lookup.Query{Name: args.Guest})
	if err != nil && !inventory.IsGone(err) {
		return command.Plan{}, err
	}
	entry, err := k.FindReadable(ctx, args.Guest)
	if err != nil {
		return command.Plan{}, err
	}

	plan := membership.PlanFor(entry)
	conflictHosts := entry.Guest.ConflictHosts()
	_, awaitsEdit := entry.Volume.HasTagOf(model.TagEdited)
	if len(conflictHosts) == 0 && !awaitsEdit {
		return k.planStored(ctx, guest, plan, args.Keep)
	}

	// The stored definition can also be selected by the host on which it was edited.
	namesStoredHost := args.Keep != "" && args.Keep == entry.Guest.Definition.Host
	switch {
	case args.Keep == api.KeepStored:
	case slices.Contains(conflictHosts, args.Keep):
		plan.Keep = args.Keep
	case !namesStoredHost:
		choices := append(conflictHosts, api.KeepStored)
		return command.Plan{}, refuse.BadRequest("there is no conflicting edit of %s from %q; specify --keep %s",
			entry.Name, args.Keep, strings.Join(choices, " or --keep "))
	}

	plan.Note, err = k.checkChoice(ctx, entry, cmp.Or(plan.Keep, api.KeepStored))
	if err != nil {
		return command.Plan{}, err
	}
	return plan.CommandPlan(), nil
}

func (k resolve) finishEdits(ctx context.Context, r *membership.Run) error {
	plan := r.Plan
	var err error
	if plan.Switches {
		err = k.chooseDisks(ctx, r.Key, plan)
	} else {
		err = k.Registry.Resolve(ctx, plan.UUID, plan.Keep)
	}
	if err != nil {
		return r.Fail(ctx, err)
	}

	note := command.NoteOf(plan.Note, api.Advise("virtlvm snapshot repair %s", plan.Guest), api.Advise("virsh edit"))
	if plan.Keep != "" {
		return kind.WithNotes(kind.Done("guest %s has the definition that was edited on %s", plan.Guest, plan.Keep), note)
	}
	return kind.WithNotes(kind.Done("guest %s keeps its stored definition", plan.Guest), note)
}

func (k resolve) judge(ctx context.Context, r *membership.Run) error {
	if resolvesCopies(r.Plan) {
		return kind.Failed("%s became unavailable, so other hosts may still have their own disks for guest %s; see %s",
			r.Executor, r.Plan.Guest, api.Advise("virtlvm status"))
	}
	return k.JudgeByRecord(ctx, r, func(entry registration.Entry) bool { return conflictsResolved(entry, r.Plan) })
}

// conflictsResolved is the membership.Goal of guest.resolve. The record does not show whether a switch was decided.
func conflictsResolved(entry registration.Entry, plan membership.Plan) bool {
	if entry.Guest == nil || plan.Switches {
		return false
	}
	_, awaitsEdit := entry.Volume.HasTagOf(model.TagEdited)
	return len(entry.Guest.Conflicts) == 0 && !awaitsEdit
}
