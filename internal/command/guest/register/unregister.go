package register

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/membership"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
)

// unregister implements guest.unregister. Finish does all the work.
//
// Steps:
//  1. Acquire the record, and give this host the newest definition and state from it, if it is readable.
//  2. Remove the tag that marks the record as registered.
//  3. Ask the other hosts to withdraw their copies of the definition, unless the record is damaged.
//  4. Remove the registration from the record, and the record itself if nothing else is in it.
//  5. Note that this host has the current copy of the guest.
//
// Commit point: step 2.
//
// After a crash: before the commit point the guest is still registered. After it, the guest is not, but its record and
// copies of its definition on other hosts may remain. In both cases a restarted daemon runs the remaining steps. A restarted
// host does not, because its copy may no longer be the current one. It judges the command by the record, as the origin does
// while the executor is unavailable.
//
// If the record's VG is not found, none of this applies. Every host is then told to forget the registration, and keeps its copy.
type unregister struct{ membership.Base }

func (k unregister) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.RegisterArgs, membership.Plan]{
		Brief:    true,
		Place:    k.place,
		Plan:     k.plan,
		Explain:  k.explain,
		Action:   func(plan membership.Plan) string { return "unregister " + plan.Guest },
		Work:     k.work,
		Judge:    k.judge,
		Evidence: membership.Evidence[api.RegisterArgs],
		Result:   membership.Result,
	})
}

func (k unregister) work(plan membership.Plan) kind.Work[membership.Plan] {
	if plan.Stranded {
		return kind.Direct(k.abandon)(plan)
	}
	return kind.Direct(k.finish)(plan)
}

// place keeps a saved guest with its image, if that host responds.
func (k unregister) place(ctx context.Context, args api.RegisterArgs) (string, error) {
	entry, _ := k.FindRegistered(ctx, args.Guest) //nolint:errcheck // Plan reports the error
	if isReadable(entry) {
		host := entry.Guest.Run.SavedOn()
		if host != "" && k.responds(ctx, host, entry.UUID) {
			return host, nil
		}
	}
	return k.RecordHolder(ctx, args.Guest), nil
}

// isReadable reports whether an entry has the content of its record.
func isReadable(entry registration.Entry) bool { return entry.Err == nil && entry.Guest != nil }

// responds reports whether a host is this one, or answers a query for the guest with a UUID.
func (k unregister) responds(ctx context.Context, host, uuid string) bool {
	return host == k.Host || api.CallGuest.Send(ctx, k.Peers, host, api.GuestQuery{UUID: uuid}) == nil
}

func (k unregister) plan(ctx context.Context, args api.RegisterArgs) (command.Plan, error) {
	// A guest whose record is in a missing VG may not be found, so the local definition identifies it then.
	entry, findErr := k.FindRegistered(ctx, args.Guest)
	dom, _, localErr := k.Local().Find(args.Guest)
	if findErr != nil && localErr == nil {
		entry.Name = dom.Name
		entry.UUID = dom.UUID
	}
	if vg := k.Registry.Stranded(ctx, entry.UUID); vg != "" {
		plan := membership.Plan{Guest: entry.Name, UUID: entry.UUID, Record: record.VolumeName(vg, entry.UUID), Stranded: true}
		return plan.CommandPlan(), nil
	}
	if findErr != nil {
		return command.Plan{}, findErr
	}

	if isReadable(entry) { // a damaged record must not keep a guest registered
		if err := k.checkDispensable(entry); err != nil {
			return command.Plan{}, err
		}
	}
	if !entry.Rules().IsZero() {
		api.Warn(ctx, api.WarnPlacement, "", "guest %s loses its placement rules", entry.Name)
	}
	return membership.PlanFor(entry).CommandPlan(), nil
}

// checkDispensable refuses a guest that needs its registration: one that is saved on another host, or restarted automatically.
func (k unregister) checkDispensable(entry registration.Entry) error {
	if host := entry.Guest.Run.SavedOn(); host != "" && host != k.Host {
		return refuse.InUse("guest %s has a managed-save image on %s; unregister it when that host responds, without --host, "+
			"or first boot it without its saved memory with %s",
			entry.Name, host, api.Advise("virtlvm guest start %s --discard-saved", entry.Name))
	}
	if entry.Guest.HA != nil {
		return refuse.InUse("guest %s is restarted automatically; run %s first", entry.Name, api.Advise("virtlvm ha disable %s", entry.Name))
	}
	return nil
}

// abandon has every host forget a registration whose VG is not found.
func (k unregister) abandon(ctx context.Context, r *membership.Run) error {
	if err := k.Registry.Abandon(ctx, r.Plan.UUID, r.Plan.RecordVG()); err != nil {
		return r.Fail(ctx, err)
	}
	return kind.Done("guest %s is no longer registered; volume group %s with its record was not found, "+
		"so every host keeps its definition and state", r.Plan.Guest, r.Plan.RecordVG())
}

func (k unregister) finish(ctx context.Context, r *membership.Run) error {
	if err := k.apply(ctx, r.Command, r.Plan); err != nil {
		return r.Fail(ctx, err)
	}
	return kind.DoneWith(
		api.Textf("guest %s is no longer registered", r.Plan.Guest),
		api.Textf("%s has its newest definition and state", k.Host))
}

func (k unregister) apply(ctx context.Context, cmd command.Command, plan membership.Plan) error {
	err := k.Registry.Unregister(ctx, activation.Owner{Key: cmd.Key, Guest: plan.UUID}, plan.UUID, plan.Record)
	if err != nil && !inventory.IsGone(err) { // an earlier attempt may have removed the record
		return err
	}
	if err := k.Registry.States().Vouch(plan.UUID); err != nil {
		return err
	}
	return k.Local().Runs.Mark(plan.UUID) // a host that was down may have run it with an older definition
}

func (k unregister) judge(ctx context.Context, r *membership.Run) error {
	if r.Plan.Stranded { // there is no record to judge it by
		return kind.Failed("%s became unavailable, so some hosts may still consider guest %s registered; repeat the command on those",
			r.Executor, r.Plan.Guest)
	}
	return k.JudgeByRecord(ctx, r, func(entry registration.Entry) bool { return entry.Guest == nil })
}
