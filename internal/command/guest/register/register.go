package register

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/membership"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// register implements guest.register. Finish does all the work.
//
// Steps:
//  1. Acquire the exclusive disks of a guest that does not run here. A running guest holds them itself.
//  2. Create the record, unless it exists, or renew a lost one, and store this host's copy of the guest in it.
//  3. Tag the record as registered.
//  4. Tell the other hosts, which then read the record. One that is not reached causes a warning.
//
// Commit point: step 3.
//
// After a crash: before the commit point the guest is not registered, although its record may exist. After it, any host
// that scans the VG finds the registration. A restarted daemon repeats Finish, and omits steps 2 and 3 if they are done.
// A restarted host only judges the command by the record, as the origin does while the executor is unavailable.
type register struct{ membership.Base }

func (k register) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.RegisterArgs, membership.Plan]{
		Brief:    true,
		Place:    k.place,
		Plan:     k.plan,
		Explain:  k.explain,
		Action:   func(plan membership.Plan) string { return "register " + plan.Guest },
		Work:     kind.Direct(k.finish),
		Judge:    k.judge,
		Evidence: membership.Evidence[api.RegisterArgs],
		Result:   membership.Result,
	})
}

// place selects the current copy of the guest, which is the one to register.
func (k register) place(ctx context.Context, args api.RegisterArgs) (string, error) {
	if args.Renew {
		return k.lastHost(ctx, args.Guest), nil
	}
	if k.Registry.Registered(args.Guest) {
		return "", nil
	}
	return k.Lookup().Place(ctx, args.Guest)
}

func (k register) plan(ctx context.Context, args api.RegisterArgs) (command.Plan, error) {
	if args.Renew {
		return k.planRenewal(ctx, args.Guest)
	}
	entry, err := k.FindRegistered(ctx, args.Guest)
	if api.KindOf(err) == api.KindNotFound {
		return k.planNew(ctx, args.Guest)
	}
	if err != nil {
		return command.Plan{}, err
	}
	if entry.Err != nil {
		return command.Plan{}, entry.Err
	}

	// The name is registered already, so there is nothing to do, unless it is the name of a different guest.
	if dom, _, err := k.Local().Find(args.Guest); err == nil && dom.UUID != entry.UUID {
		return command.Plan{}, refuse.InUse("another guest named %s is registered (UUID %s); rename this one with %s",
			args.Guest, entry.UUID, api.Advise("virsh domrename"))
	}
	return membership.PlanFor(entry).CommandPlan(), nil
}

// planNew plans the registration of a guest that has none. Its record is created in the VG of its first exclusive disk.
func (k register) planNew(ctx context.Context, name string) (command.Plan, error) {
	guest, err := k.Lookup().Resolve(ctx, name)
	if err != nil {
		return command.Plan{}, err
	}
	if err := k.checkCurrentCopy(ctx, name, guest); err != nil {
		return command.Plan{}, err
	}

	dom, running, err := k.Local().Find(name)
	if err != nil {
		return command.Plan{}, err
	}
	disks, err := k.eligibleDisks(ctx, dom, running)
	if err != nil {
		return command.Plan{}, api.Errorf(api.KindOf(err), "cannot register %s: %v", name, err)
	}

	plan := membership.Plan{Guest: dom.Name, UUID: dom.UUID, Record: record.VolumeName(disks[0].VG, dom.UUID), Disks: model.Names(disks)}
	api.WarnAll(ctx, api.WarnNotChecked, guest.Caveats())
	return plan.CommandPlan(), nil
}

// checkCurrentCopy returns nil if this host has the current copy of a guest, and that copy has its current disks.
func (k register) checkCurrentCopy(ctx context.Context, name string, guest lookup.Guest) error {
	if err := guest.CheckHere(); err != nil {
		return err
	}
	if err := guest.CheckNotSavedElsewhere(); err != nil {
		return err
	}
	if why := guest.Stale(k.Host); why != "" {
		return refuse.InUse("cannot register %s from %s: %s; register it with --host %s", name, k.Host, why, guest.Host)
	}
	if err := guest.CheckCurrent(); err != nil {
		return err
	}
	if guest.Running() {
		return nil
	}
	if err := k.Registry.States().Fetch(ctx, name); err != nil {
		return err
	}

	outdated, err := k.Lookup().Outdated(ctx, guest.Copy)
	if err != nil {
		return err
	}
	if outdated {
		return refuse.InUse("cannot register %s: its definition on %s has a disk that is missing or outdated; "+
			"start the host on which it last ran, or correct it with %s", name, guest.Host, api.Advise("virsh edit"))
	}
	return nil
}

// eligibleDisks returns the exclusive disks of a guest, of which there is at least one. It refuses a guest that cannot be
// registered from this host.
func (k register) eligibleDisks(ctx context.Context, dom *domain.Domain, running bool) ([]model.Volume, error) {
	defined, err := k.Local().Defined(dom.Name)
	if err != nil {
		return nil, err
	}
	if defined == nil || defined.UUID != dom.UUID {
		return nil, refuse.BadRequest("it is transient; give it a definition on %s with %s", k.Host, api.Advise("virsh define"))
	}

	disks, err := k.ExclusiveDisks(ctx, dom)
	if err != nil {
		return nil, err
	}
	if len(disks) == 0 {
		return nil, refuse.Unsupported("it has no writable disk on an exclusively locked volume of a sanlock volume group; see %s",
			api.Advise("virtlvm guest move %s --disk TARGET --to-vg VG", dom.Name))
	}
	for _, disk := range disks {
		if err := checkLockable(ctx, k.Deps, dom.UUID, disk); err != nil {
			return nil, err
		}
	}

	if dom.Saved && !running {
		if err := k.checkSavedImage(ctx, dom, disks); err != nil {
			return nil, err
		}
	}
	return disks, nil
}

// checkLockable returns nil if this host can lock a disk exclusively for the guest with a UUID. A lock that another host
// only retains is no obstacle.
func checkLockable(ctx context.Context, d deps.Deps, uuid string, disk model.Volume) error {
	refusal := d.Engine.Free(ctx, activation.Owner{Guest: uuid}, disk, model.RoleWritable)
	return d.Locking().UnlessRetained(ctx, disk, refusal)
}

// checkSavedImage refuses a guest whose managed-save image on this host is outdated. Holding its disks here would make
// that image look valid.
func (k register) checkSavedImage(ctx context.Context, dom *domain.Domain, disks []model.Volume) error {
	for _, disk := range disks {
		host, err := k.Registry.LastHolder(ctx, disk)
		if err != nil {
			return err
		}
		if host != "" {
			return refuse.InUse("its managed-save image on %s is outdated, because %s has held %s since; run %s first",
				k.Host, host, disk.Name(), api.AdviseOn(k.Host, "virsh managedsave-remove %s", dom.Name))
		}
	}
	return nil
}

func (k register) finish(ctx context.Context, r *membership.Run) error {
	if len(r.Plan.Disks) == 0 {
		return kind.Done("guest %s is already registered", r.Plan.Guest)
	}
	if err := k.apply(ctx, r.Command, r.Plan); err != nil {
		return r.Fail(ctx, err)
	}
	return kind.Done("guest %s is registered", r.Plan.Guest)
}

func (k register) apply(ctx context.Context, cmd command.Command, plan membership.Plan) error {
	_, running, err := k.Local().Find(plan.Guest)
	if err != nil {
		return err
	}

	work := activation.Owner{Key: cmd.Key, Guest: plan.UUID}
	if !running {
		for _, disk := range plan.Disks {
			if _, err := k.Engine.Acquire(ctx, work, disk, model.RoleWritable); err != nil {
				return err
			}
		}
	}
	if err := plan.Lost.Renew(ctx, k.Deps, work, plan.UUID, plan.Guest, plan.RecordVG()); err != nil {
		return err
	}
	if err := k.Registry.Register(ctx, work, plan.UUID, plan.Guest, plan.RecordVG()); err != nil {
		return err
	}
	if err := k.restorePolicy(ctx, plan); err != nil {
		return err
	}
	err = k.Editor().Edit(ctx, cmd.Key, definition.Guest{Name: plan.Guest, UUID: plan.UUID}, definition.SafeDiscards())
	tolerate.Log(ctx, "remove the discard settings of a guest", err) // the daemon tries again
	return nil
}

func (k register) judge(ctx context.Context, r *membership.Run) error {
	return k.JudgeByRecord(ctx, r, func(entry registration.Entry) bool { return entry.Guest != nil })
}
