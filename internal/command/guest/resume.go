package guest

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/libvirt/running"
)

// resume implements guest.resume. It excludes no other command, so that a long backup or move does not keep the guest paused. It makes
// the checks of the gate itself, which may be off; only the gate makes them at the moment of the resume.
type resume struct{ powerSwitch }

func (k resume) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.PauseArgs, instance]{
		Place:     k.place,
		Plan:      k.plan,
		Explain:   k.explain,
		Work:      kind.Direct(k.finish),
		Judge:     k.judge,
		Unplanned: k.unplanned,
		Result:    k.result,
	})
}

func (k resume) plan(ctx context.Context, args api.PauseArgs) (command.Plan, error) {
	guest, err := k.find(ctx, args.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	if _, err := k.isNeeded(ctx, guest); err != nil {
		return command.Plan{}, api.Errorf(api.KindOf(err), "cannot resume guest %s: %v", guest.Guest, err)
	}
	target := command.GuestTarget("resume "+guest.UUID, guest.Guest)
	target.Shared = true
	return command.Plan{Targets: []command.Target{target}, Record: guest}, nil
}

func (k resume) isNeeded(ctx context.Context, guest instance) (bool, error) {
	now, err := k.observe(ctx, guest)
	if err != nil || now.State == guestdisk.StateRunning {
		return false, err
	}
	if err := checkReason(now); err != nil {
		return false, err
	}
	if k.isAboutToMigrate(ctx, guest) {
		return false, refuse.InUse("a command is migrating it as a paused guest; retry when that has finished")
	}

	state, err := gate.StoreIn(k.Dirs.Run).Read(guest.UUID)
	if err != nil {
		return false, err
	}
	if state.Halt != "" {
		return false, refuse.InUse("%s", state.Halt)
	}
	if state.Bar != "" {
		return false, refuse.InUse("a command is switching its disks; see %s, and retry when that has finished",
			api.Advise("virtlvm command list"))
	}
	return true, nil
}

// checkReason refuses a guest that does not run for a reason that a resume does not remove.
func checkReason(now running.Guest) error {
	resumable := []string{"user", "ioerror", "watchdog", "from snapshot", "save", "dump", "snapshot", "unknown", "api error"}
	switch {
	case now.Panicked():
		return refuse.InUse("its operating system has crashed; restart it with %s", api.Advise("virtlvm guest reboot %s --force", now.Name))
	case now.State == "pmsuspended":
		return refuse.InUse("it has suspended itself; wake it with %s", api.Advise("virsh dompmwakeup %s", now.Name))
	case now.State != guestdisk.StatePaused || !slices.Contains(resumable, now.Reason):
		return refuse.InUse("it is %s (%s); see %s on its host", now.State, now.Reason, api.Advise("virtlvm status"))
	}
	return nil
}

func (k resume) isAboutToMigrate(ctx context.Context, guest instance) bool {
	if k.Commands() == nil {
		return false
	}
	return slices.ContainsFunc(k.Commands().Executing(ctx), func(c command.Command) bool {
		mayChangeHost := c.Kind == api.KindGuestMigrate || c.Kind == api.KindGuestMove
		return mayChangeHost && command.TargetsGuest(c, guest.UUID) && !command.CopiesDisksOf(c, guest.UUID)
	})
}

func (k resume) explain(ctx context.Context, d *command.Description, guest instance) error {
	isNeeded, err := k.isNeeded(ctx, guest)
	if isNeeded {
		d.Change(command.GuestObject(guest.Guest, guest.UUID), api.PropertyState, pausedOn(guest.Host), command.StateOn(guest.Host))
	}
	return err
}

func (k resume) finish(ctx context.Context, r *kind.Run[instance]) error {
	err := k.apply(ctx, r.Plan)
	if kind.IsOutcomeOpen(ctx, err) {
		return err
	}
	if err != nil { // also if libvirt is unreachable: whenever it returns, nobody expects the resume any more
		return kind.Failed("cannot resume guest %s: %v", r.Plan.Guest, err)
	}
	return kind.Done("guest %s is running on %s", r.Plan.Guest, r.Plan.Host)
}

func (k resume) apply(ctx context.Context, guest instance) error {
	isNeeded, err := k.isNeeded(ctx, guest)
	if err != nil || !isNeeded {
		return err
	}
	if err := k.Virt.Resume(ctx, guest.UUID); err != nil {
		return err
	}

	all, err := k.Guests.Observe()
	if now := all.ByUUID[guest.UUID]; now.State == guestdisk.StatePaused && now.Reason == "ioerror" {
		return refuse.InUse("a disk has failed again; see %s", api.AdviseOn(k.Host, "virsh domblkerror %s", guest.Guest))
	}
	return err
}
