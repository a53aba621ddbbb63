package guest

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/running"
)

// pause implements guest.pause. It excludes the other commands for the guest: a backup could not thaw a paused guest, and a command
// that switches disks would resume it.
type pause struct{ powerSwitch }

// powerSwitch is what guest.pause and guest.resume share. Their plan is the guest on this host.
type powerSwitch struct{ deps.Deps }

func (k powerSwitch) place(ctx context.Context, args api.PauseArgs) (string, error) {
	return k.Lookup().Place(ctx, args.Guest)
}

// find returns the guest with a name, which must have a QEMU on this host.
func (k powerSwitch) find(ctx context.Context, name string) (instance, error) {
	guest, err := k.Lookup().Resolve(ctx, name)
	if err != nil {
		return instance{}, err
	}
	if err := guest.CheckLocated(); err != nil {
		return instance{}, err
	}
	if !guest.Running() {
		return instance{}, refuse.InUse("guest %s is not running; start it with %s", name, api.Advise("virtlvm guest start %s", name))
	}
	if guest.Host != k.Host {
		return instance{}, refuse.InUse("guest %s is running on %s; repeat the command with --host %[2]s", name, guest.Host)
	}
	return instance{Guest: guest.Name, UUID: guest.UUID, Host: k.Host}, nil
}

// observe returns the state of a guest. It refuses one that libvirt is moving or saving, and either end of a migration that is not
// settled, because the guest may have run on the other host.
func (k powerSwitch) observe(ctx context.Context, guest instance) (running.Guest, error) {
	all, err := k.Local().Observe(guest.query())
	if err != nil {
		return running.Guest{}, err
	}
	if all.Liveness(guest.UUID, guest.Guest) != running.Alive {
		return running.Guest{}, refuse.InUse("it is no longer known to run on %s; see %s",
			k.Host, api.Advise("virtlvm guest show %s", guest.Guest))
	}
	now := all.ByUUID[guest.UUID]
	if !slices.Contains([]string{"", "none", "backup"}, now.Job.Async) {
		return now, refuse.InUse("it has an active libvirt job (%s); retry when that has finished", now.Job.Async)
	}

	if k.hasHoldIn(guest, model.PhaseIncoming) { // it has just arrived
		if err := k.Engine.SyncHolds(ctx, guest.UUID); err != nil {
			return now, err
		}
	}
	if k.hasHoldIn(guest, model.PhaseIncoming) || k.hasHoldIn(guest, model.PhaseLent) {
		return now, refuse.InUse("its migration is not settled, so the copy on %s may be outdated; see %s there",
			k.Host, api.Advise("virtlvm status"))
	}
	return now, nil
}

func (k powerSwitch) hasHoldIn(guest instance, phase model.Phase) bool {
	return slices.ContainsFunc(k.Engine.HoldsBy(guest.UUID), func(h model.Hold) bool { return h.Phase == phase })
}

func (powerSwitch) judge(_ context.Context, r *kind.Run[instance]) error {
	return kind.Failed("%s failed before it had confirmed the change; see %s",
		r.Executor, api.Advise("virtlvm guest show %s", r.Plan.Guest))
}

func (powerSwitch) unplanned(args api.PauseArgs) instance { return instance{Guest: args.Guest} }

func (powerSwitch) result(_ context.Context, r *kind.Run[instance]) any {
	return api.PauseResult{Guest: r.Plan.Guest, Host: r.Plan.Host}
}

func pausedOn(host string) string { return "paused on " + host }

func (k pause) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.PauseArgs, instance]{
		Brief:     true,
		Place:     k.place,
		Plan:      k.plan,
		Explain:   k.explain,
		Work:      kind.Direct(k.finish),
		Judge:     k.judge,
		Unplanned: k.unplanned,
		Result:    k.result,
	})
}

func (k pause) plan(ctx context.Context, args api.PauseArgs) (command.Plan, error) {
	guest, err := k.find(ctx, args.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	if _, err := k.isNeeded(ctx, guest); err != nil {
		return command.Plan{}, api.Errorf(api.KindOf(err), "cannot pause guest %s: %v", guest.Guest, err)
	}
	return command.Plan{Targets: []command.Target{command.GuestTarget(guest.UUID, guest.Guest)}, Record: guest}, nil
}

func (k pause) isNeeded(ctx context.Context, guest instance) (bool, error) {
	now, err := k.observe(ctx, guest)
	if err != nil {
		return false, err
	}
	if now.State != guestdisk.StateRunning && now.State != guestdisk.StatePaused {
		return false, refuse.InUse("it is %s", now.State)
	}
	return now.State == guestdisk.StateRunning, nil
}

func (k pause) explain(ctx context.Context, d *command.Description, guest instance) error {
	isNeeded, err := k.isNeeded(ctx, guest)
	if isNeeded {
		d.Change(command.GuestObject(guest.Guest, guest.UUID), api.PropertyState, command.StateOn(guest.Host), pausedOn(guest.Host))
	}
	return err
}

func (k pause) finish(ctx context.Context, r *kind.Run[instance]) error {
	err := k.apply(ctx, r.Plan)
	if kind.IsOutcomeOpen(ctx, err) {
		return err
	}
	if err != nil { // also if libvirt is unreachable: whenever it returns, nobody expects the pause any more
		return kind.Failed("cannot pause guest %s: %v", r.Plan.Guest, err)
	}
	return kind.Done("guest %s is %s", r.Plan.Guest, pausedOn(r.Plan.Host))
}

func (k pause) apply(ctx context.Context, guest instance) error {
	isNeeded, err := k.isNeeded(ctx, guest)
	if err != nil || !isNeeded {
		return err
	}
	if err := k.Virt.SetPaused(ctx, guest.UUID, true); err != nil {
		return err
	}

	// A migration that virsh has begun meanwhile would resume the guest on its destination.
	isRunning, err := k.isNeeded(ctx, guest)
	if isRunning {
		return refuse.InUse("another program has resumed it at once; repeat the command")
	}
	return err
}
