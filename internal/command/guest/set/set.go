// Package set implements guest.set, which changes the hardware and other settings of a guest. It also answers the queries for
// the present settings, and for the disks that would gain from tuning.
//
// To add a setting, give it a row in domainedit/setting_table.go, and plan it in plan.go. A setting of the definition is then part of the
// plan's Edit. Any other one also needs a step in apply, and a line in explain.go.
package set

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/rules"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{
			Name: api.KindGuestSet, Access: deps.Members, Kind: guestSet{provision.Base{Deps: d}}.declare(), Redefines: true,
			Recovery: deps.NoRecovery("it replaces definitions and UEFI variables atomically, and a repetition completes a cloud-init seed"),
		},
	}
}

// guestSet implements guest.set.
//
// Steps:
//  1. Plan checks the request against the present settings. That plan is provisional: it is made without a lock, and earlier
//     commands for the guest may still be queued.
//  2. The command locks the guest, plans the request again, and stores that plan as the final one.
//  3. It writes the cloud-init seed. That precedes a new MAC address, after which a repeated command would not know the old one.
//  4. It changes the definition on all hosts, and then the running guest as far as libvirt can.
//  5. It replaces the UEFI variables, and stores the settings that belong to the guest's record.
//
// Commit point: each of steps 3 to 5 takes effect by itself.
//
// After a crash: a restarted daemon still has the lock, and repeats steps 4 and 5 of the final plan. At worst, a change stays pending
// until the guest is rebooted. After a restart of the host the command fails, because others may have changed the guest since.
type guestSet struct{ provision.Base }

// setPlan is the stored plan.
type setPlan struct {
	Guest string           `json:"guest"`
	UUID  string           `json:"uuid"`
	Edit  *domainedit.Edit `json:"edit,omitempty"`
	// Live is the part of Edit that the running guest can take, in terms of its own devices. Earlier releases used Edit itself.
	Live *domainedit.Edit `json:"live,omitempty"`
	// Grow is the size that the running guest is to have, as far as it has room.
	Grow api.GuestSize `json:"grow,omitzero"`
	// Protect and Freeze are set only if they change.
	Protect  *bool       `json:"protect,omitempty"`
	Freeze   *bool       `json:"freeze,omitempty"`
	OnlyTags bool        `json:"only_tags,omitempty"` // Edit is harmless for a saved guest
	VG       string      `json:"vg,omitempty"`        // for a new record
	Changes  []string    `json:"changes,omitempty"`
	Seed     *reseedPlan `json:"seed,omitempty"`
	Rules    *rules.Plan `json:"rules,omitempty"`
	// BootKeys is set only if the guest lacks a certificate.
	BootKeys *bootKeysPlan `json:"boot_keys,omitempty"`
	// OnlyLimits is set if Edit is harmless during a copy of the disks.
	OnlyLimits bool `json:"only_limits,omitempty"`
	// Provisional is set until step 2. The command has changed nothing until then.
	Provisional bool `json:"provisional,omitempty"`

	notes         []string           // of the preview
	mustStop      string             // the running guest that the preview takes for stopped
	before, after []byte             // the definition without and with Edit, for Explain
	status        []byte             // the status file of the running guest, for Explain
	reached       api.GuestSize      // the size of the running guest after Grow, for Explain
	grown         placement.Resident // the running guest after Grow, if that adds memory

	remedies []api.Remedy // those that the work has added to Changes
}

func (p setPlan) subject() definition.Guest { return definition.Guest{Name: p.Guest, UUID: p.UUID} }

type run = kind.Run[setPlan]

func (k guestSet) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.GuestSetArgs, setPlan]{
		Brief:   true,
		Place:   k.place,
		Plan:    k.plan,
		Explain: k.explain,
		Work:    kind.Always(kind.Work[setPlan]{Start: k.start, Finish: k.finish}),
		Judge:   func(_ context.Context, r *run) error { return interrupted(r) },
	})
}

// requestOf returns the arguments. The plan lacks which tags are added and removed, and a seed that needed no change when it was made.
func requestOf(r *run) (request, error) {
	var args request
	err := kind.DecodeArgs(r.Args, &args)
	return args, err
}

// start does steps 2 and 3 if a seed is requested, because finish lacks the confidential arguments.
func (k guestSet) start(ctx context.Context, r *run) error {
	args, err := requestOf(r)
	if err != nil {
		return err
	}
	if !args.changes(domainedit.InSeed) || r.Rebooted {
		return nil
	}

	if r.Plan.Provisional {
		if err := k.finalizePlan(ctx, r); err != nil {
			return err
		}
	}
	return k.writeSeed(ctx, r.Command, r.Plan)
}

// finalizePlan does step 2.
func (k guestSet) finalizePlan(ctx context.Context, r *run) error {
	if r.Cancelled != "" {
		return refuse.BadRequest("%s", r.Cancellation())
	}
	if err := k.Editor().Lock(ctx, r.Key, r.Plan.subject()); err != nil {
		return err
	}

	final, err := command.Replan[setPlan](view.New(ctx))
	if err != nil {
		return err
	}
	final.Provisional = false
	if err := command.Amend(ctx, final); err != nil {
		return err
	}
	r.Plan = final
	return nil
}

func (k guestSet) finish(ctx context.Context, r *run) error {
	if r.Rebooted {
		return interrupted(r)
	}

	failure := k.apply(ctx, r)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	// The command does not wait for an unreachable daemon, because its lock would keep the guest from being restarted.
	if kind.IsOutcomeOpen(ctx, failure) && r.Retries(ctx, failure) {
		return failure
	}

	k.Editor().Unlock(ctx, r.Key, r.Plan.subject())
	if failure != nil {
		return kind.Failed("%v", refusal(r.Plan.Guest, failure))
	}
	return k.succeed(ctx, r)
}

// apply does the steps that remain.
func (k guestSet) apply(ctx context.Context, r *run) error {
	if r.Status.StartErr != nil {
		return seedError(r.Status.StartErr)
	}
	plan := &r.Plan
	isFresh := plan.Provisional
	if isFresh {
		if err := k.finalizePlan(ctx, r); err != nil {
			return err
		}
	}
	if err := k.ensureSeed(ctx, r.Command, *plan); err != nil {
		return seedError(err)
	}

	if plan.Edit != nil {
		if !isFresh { // the guest may have been saved or started since the plan was made
			if err := k.checkStillEditable(ctx, *plan); err != nil {
				return err
			}
		}
		if err := k.editDefinition(ctx, r); err != nil {
			return err
		}
		k.editLive(ctx, plan)
	}
	if plan.BootKeys != nil {
		if err := k.updateBootKeys(ctx, r.Command, plan); err != nil {
			return err
		}
	}
	if plan.Rules != nil {
		if err := rules.Apply(ctx, k.Deps, plan.UUID, plan.Rules.Change); err != nil {
			return err
		}
	}
	return k.storeRecorded(ctx, r.Command, *plan)
}

// editDefinition derives the tags once more, because the plan has the whole list. A command that is repeated after it has unlocked
// the guest would otherwise remove those that others have added since.
func (k guestSet) editDefinition(ctx context.Context, r *run) error {
	args, err := requestOf(r)
	if err != nil {
		return err
	}
	plan := &r.Plan
	return k.Editor().Edit(ctx, r.Key, plan.subject(), definition.Settings(func(now definition.Current) (*domainedit.Edit, error) {
		if plan.Edit.Tags == nil {
			return plan.Edit, nil
		}
		tags, err := changedTags(now.Domain.Tags, args)
		if err != nil {
			return nil, err
		}
		plan.Edit.Tags = &tags
		if plan.Live != nil {
			plan.Live.Tags = &tags
		}
		return plan.Edit, nil
	}))
}

func (k guestSet) checkStillEditable(ctx context.Context, plan setPlan) error {
	guest, err := k.Lookup().Identify(ctx, lookup.Query{Name: plan.Guest, UUID: plan.UUID})
	if err != nil {
		return err
	}
	_, err = k.editable(ctx, guest, plan)
	return err
}

// editLive changes the running guest. If the definition already had the settings, it adds what the guest lacked to plan.Changes.
func (k guestSet) editLive(ctx context.Context, plan *setPlan) {
	pendingBefore := k.pending(ctx, *plan)
	setsLiveTags := plan.Live != nil && plan.Live.Tags != nil       // tags are never listed as pending
	setsLiveLimits := plan.Live != nil && plan.Live.ChangesLimits() // libvirt ignores a failure to limit a new disk
	if len(pendingBefore) == 0 && !setsLiveTags && !setsLiveLimits {
		return
	}

	err := k.Virt.EditLive(ctx, plan.UUID, *cmp.Or(plan.Live, plan.Edit))
	if err != nil && ctx.Err() == nil {
		api.Warn(ctx, api.WarnPending, "", "%v", err)
	}
	k.grow(ctx, *plan)
	if len(plan.Changes) == 0 {
		pendingAfter := k.pending(ctx, *plan)
		plan.Changes = slices.DeleteFunc(pendingBefore, func(change string) bool { return slices.Contains(pendingAfter, change) })
	}
}

// pending describes what the running guest lacks of its definition.
func (k guestSet) pending(ctx context.Context, plan setPlan) []string {
	settings, err := k.localSettings(ctx, "", api.GuestQuery{Name: plan.Guest, UUID: plan.UUID})
	tolerate.Warn(ctx, "determine which changes need a restart", err)
	return settings.Pending
}

func (k guestSet) succeed(ctx context.Context, r *run) error {
	plan := r.Plan
	pending := k.pending(ctx, plan)
	warnOfPending(ctx, plan.Guest, pending)
	r.SetResult(api.GuestSetResult{Guest: plan.Guest, Changes: plan.Changes, Pending: pending})
	if len(plan.Changes) == 0 {
		return kind.Done("nothing changed: guest %s already has these settings", plan.Guest)
	}
	return kind.WithNotes(kind.Done("changed guest %s", plan.Guest), command.Statements(plan.Changes, plan.remedies...)...)
}

func warnOfPending(ctx context.Context, guest string, pending []string) {
	if len(pending) > 0 {
		api.Warn(ctx, api.WarnPending, "", "pending until %s: %s",
			api.Advise("virtlvm guest reboot %s", guest), strings.Join(pending, ", "))
	}
}

// refusal names the guest in an error.
func refusal(guest string, err error) error {
	return api.Errorf(api.KindOf(err), "cannot change guest %s: %v", guest, err)
}

func interrupted(r *run) error {
	return kind.Failed("%s failed before it had confirmed the change; repeat the command, which changes only what is missing", r.Executor)
}
