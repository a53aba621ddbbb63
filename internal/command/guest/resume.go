package guest

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/libvirt/running"
)

// resume implements guest.resume. It excludes no other command, so that a long backup or move does not keep the guest paused. It makes
// the checks of the gate itself, which may be off; only the gate makes them at the moment of the resume.
type resume struct{ powerSwitch }

func (k resume) Plan(ctx context.Context, args api.PauseArgs) (command.Plan, error) {
	guest, err := k.find(ctx, args.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	if _, err := k.isNeeded(ctx, guest); err != nil {
		return command.Plan{}, api.Errorf(api.KindOf(err), "cannot resume guest %s: %v", guest.Guest, err)
	}
	target := deps.GuestTarget("resume "+guest.UUID, guest.Guest)
	target.Shared = true
	return command.Plan{Targets: []command.Target{target}, Record: guest}, nil
}

func (k resume) isNeeded(ctx context.Context, guest instance) (bool, error) {
	now, err := k.observe(ctx, guest)
	if err != nil || now.State == deps.StateRunning {
		return false, err
	}
	if err := checkReason(now); err != nil {
		return false, err
	}
	if k.isAboutToMigrate(ctx, guest) {
		return false, deps.InUse("a command is migrating it as a paused guest; retry when that has finished")
	}

	state, err := gate.StoreIn(k.Dirs.Run).Read(guest.UUID)
	if err != nil {
		return false, err
	}
	if state.Halt != "" {
		return false, deps.InUse("%s", state.Halt)
	}
	if state.Bar != "" {
		return false, deps.InUse("a command is switching its disks; see 'virtlvm command list', and retry when that has finished")
	}
	return true, nil
}

// checkReason refuses a guest that does not run for a reason that a resume does not remove.
func checkReason(now running.Guest) error {
	resumable := []string{"user", "ioerror", "watchdog", "from snapshot", "save", "dump", "snapshot", "unknown", "api error"}
	switch {
	case now.Panicked():
		return deps.InUse("its operating system has crashed; restart it with %s", api.Advise("virtlvm guest reboot %s --force", now.Name))
	case now.State == "pmsuspended":
		return deps.InUse("it has suspended itself; wake it with %s", api.Advise("virsh dompmwakeup %s", now.Name))
	case now.State != deps.StatePaused || !slices.Contains(resumable, now.Reason):
		return deps.InUse("it is %s (%s); see 'virtlvm status' on its host", now.State, now.Reason)
	}
	return nil
}

func (k resume) isAboutToMigrate(ctx context.Context, guest instance) bool {
	if k.Commands() == nil {
		return false
	}
	return slices.ContainsFunc(k.Commands().Executing(ctx), func(c command.Command) bool {
		mayChangeHost := c.Kind == api.KindGuestMigrate || c.Kind == api.KindGuestMove
		return mayChangeHost && deps.TargetsGuest(c, guest.UUID) && !deps.CopiesDisksOf(c, guest.UUID)
	})
}

// Explain implements deps.Command.
func (k resume) Explain(ctx context.Context, d *command.Description, guest instance) error {
	isNeeded, err := k.isNeeded(ctx, guest)
	if isNeeded {
		d.Change(command.GuestObject(guest.Guest, guest.UUID), api.PropertyState, pausedOn(guest.Host), command.StateOn(guest.Host))
	}
	return err
}

func (k resume) Finish(ctx context.Context, cmd command.Command, guest instance, _ command.Status) (command.Verdict, error) {
	err := k.apply(ctx, guest)
	if deps.OutcomeUnknown(ctx, err) {
		return command.Verdict{}, err
	}
	if err != nil {
		return k.Conclude(ctx, cmd.Key, deps.NotDone("cannot resume guest %s: %v", guest.Guest, err))
	}
	return k.Conclude(ctx, cmd.Key, deps.Done("guest %s is running on %s", guest.Guest, guest.Host))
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
	if now := all.ByUUID[guest.UUID]; now.State == deps.StatePaused && now.Reason == "ioerror" {
		return deps.InUse("a disk has failed again; see %s", api.AdviseOn(k.Host, "virsh domblkerror %s", guest.Guest))
	}
	return err
}
