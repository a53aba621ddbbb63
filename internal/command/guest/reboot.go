package guest

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/rpc"
)

// reboot implements guest.reboot as a stop and a start, because only a new QEMU reads the definition.
type reboot struct{ locate.Locator }

type rebootPlan struct {
	api.StopArgs
	UUID string `json:"uuid"`
}

// byStop begins the reason with which guest.stop cancels a reboot.
const byStop = api.KindGuestStop + ": "

// stoppedInstead reports whether guest.stop has cancelled a reboot.
func stoppedInstead(c command.Command) bool { return strings.HasPrefix(c.Cancelled, byStop) }

// rebootTarget is not the guest itself, so that the start is accepted.
func rebootTarget(uuid, name string) command.Target { return command.GuestTarget("reboot "+uuid, name) }

// rebootOf returns the guest if a reboot has submitted the start that is being planned. The arguments have only its name, which may have
// passed to another guest since the stop, and a client could claim any further argument.
func (k start) rebootOf(ctx context.Context) (_ instance, isRebooted bool, _ error) {
	if !command.IsPartOf(ctx, api.KindGuestReboot) {
		return instance{}, false, nil
	}
	parent, found, err := k.Commands().Parent(ctx, api.KindGuestReboot)
	if err != nil || !found {
		return instance{}, false, err
	}
	var p rebootPlan
	if err := kind.DecodePlan(parent, &p); err != nil {
		return instance{}, false, err
	}
	return instance{Guest: p.Guest, UUID: p.UUID, Host: k.Host}, true, nil
}

// interruptReboot keeps a reboot from undoing a stop.
func (k stop) interruptReboot(ctx context.Context, uuid string) {
	if m := k.Commands(); m != nil {
		ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
		defer cancel()
		m.Interrupt(ctx, stoppingReason, func(c command.Command) bool {
			return len(c.Targets) > 0 && c.Targets[0].Volume == rebootTarget(uuid, "").Volume
		})
	}
}

type rebootRun = kind.Run[rebootPlan]

func (k reboot) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.StopArgs, rebootPlan]{
		Place:     func(ctx context.Context, a api.StopArgs) (string, error) { return k.Lookup().Place(ctx, a.Guest) },
		Plan:      k.plan,
		Explain:   k.explain,
		Work:      kind.Always(kind.Work[rebootPlan]{Finish: k.finish, Cancel: k.cancel}),
		Judge:     k.judge,
		Unplanned: func(a api.StopArgs) rebootPlan { return rebootPlan{StopArgs: a} },
		Result: func(_ context.Context, r *rebootRun) any {
			return api.StartResult{Guest: r.Plan.Guest, Host: r.Executor, Hosts: []api.HostVerdict{}}
		},
	})
}

func (k reboot) plan(ctx context.Context, a api.StopArgs) (command.Plan, error) {
	k.Deps = deps.AheadOfBackups(ctx, k.Deps)
	g, err := k.Lookup().Resolve(ctx, a.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	if err := cmp.Or(g.CheckLocated(), g.CheckHere()); err != nil {
		return command.Plan{}, err
	}
	if err := k.check(ctx, g, a); err != nil {
		return command.Plan{}, err
	}
	out, err := stop(k).plan(ctx, a)
	if err != nil {
		return out, err
	}
	for _, change := range k.Local().DiskChanges()[g.Name] {
		api.Warn(ctx, api.WarnLiveOnly, "", "the reboot applies the disks of the definition: %s", change)
	}
	out.Targets = []command.Target{rebootTarget(g.UUID, g.Name)}
	out.Guests[0].To = k.Host
	out.Guests[0].Reason += ", and then started again"
	out.Record = rebootPlan{a, g.UUID}
	return out, nil
}

func (k reboot) explain(_ context.Context, d *command.Description, p rebootPlan) error {
	guest := command.GuestObject(p.Guest, p.UUID)
	change := d.Change(guest, api.PropertyState, command.StateOn(k.Host), "restarted on "+k.Host)
	now, err := k.Local().Running(p.Guest)
	if err == nil && !domain.HasAgent(now.XML) {
		change.Detail = "it has no connected guest agent that a rolling reboot could wait for"
	}
	if p.Force {
		d.Lose(guest, unwritten)
	}
	return nil
}

// check refuses a guest that would not stop, or not start again.
func (k reboot) check(ctx context.Context, g lookup.Guest, a api.StopArgs) error {
	if !g.Running() {
		return refuse.InUse("guest %s is not running; use %s", a.Guest, api.Advise("virtlvm guest start %s", a.Guest))
	}
	now, busy := k.Local().Interruptible(g.Name)
	dom, unreadable := k.Local().Definition(g.Name, g.UUID)
	switch {
	case busy != nil, unreadable != nil:
		return cmp.Or(busy, unreadable)
	case dom == nil:
		return refuse.InUse("guest %s is transient on %s, so it could not start again; register or define it first", a.Guest, k.Host)
	case now.State != guestdisk.StateRunning && !a.Force:
		return refuse.InUse("guest %s is %s, so it cannot shut down; run %s, or add --force",
			a.Guest, now.State, api.Advise("virtlvm guest resume %s", a.Guest))
	case k.busy(ctx, g.UUID) && !k.isOnlyBackfilled(ctx, g.UUID) && !k.Commands().GivesWay(ctx, g.UUID):
		return refuse.InUse("another command is working on guest %s; see %s", a.Guest, api.Advise("virtlvm command list"))
	}
	if err := k.checkStart(ctx, g, dom); err != nil {
		return api.Errorf(api.KindOf(err), "guest %s was not shut down, because it could not start again: %v", a.Guest, err)
	}
	return nil
}

// isOnlyBackfilled reports whether the copy of an import or a restore is the only command for a guest.
func (k reboot) isOnlyBackfilled(ctx context.Context, uuid string) bool {
	others := slices.DeleteFunc(k.Commands().Executing(ctx), func(c command.Command) bool { return !command.TargetsGuest(c, uuid) })
	return len(others) == 1 && others[0].IsBackfill()
}

// checkStart makes the checks of guest.start and of the hook, as if the guest had stopped.
func (k reboot) checkStart(ctx context.Context, g lookup.Guest, dom *domain.Domain) error {
	present, err := k.Virt.Migratable(ctx, g.UUID, rpc.InGuest)
	if err != nil {
		return err
	}
	if _, err := start(k).choose(ctx, api.StartArgs{Guest: g.Name, On: k.Host}, present); err != nil {
		return err
	}
	e, _ := k.Registry.Lookup(g.UUID)
	if e.Guest != nil && len(e.Guest.Conflicts) > 0 {
		hosts := strings.Join(e.Guest.ConflictHosts(), " and ")
		return refuse.InUse("its definition has conflicting edits from %s; choose with %s",
			hosts, api.Advise("virtlvm guest resolve %s --keep HOST", g.Name))
	}
	needs, err := k.Engine.StartNeeds(ctx, dom)
	for _, n := range needs {
		if err := k.Locking().UnlessRetained(ctx, n.Volume, k.Engine.FreeFor(ctx, g.UUID, n.Volume, n.Role)); err != nil {
			return err
		}
	}
	return err
}

func rebootKey(c command.Command, step string) string { return "command " + c.Key + " " + step }

// cancel ends the wait for the shutdown.
func (k reboot) cancel(ctx context.Context, r *rebootRun) error {
	children := k.Commands().Children(r.Command)
	child, err := children.Find(ctx, rebootKey(r.Command, "stop"))
	return errors.Join(err, children.Cancel(ctx, child))
}

func (k reboot) finish(ctx context.Context, r *rebootRun) error {
	outcome := k.advance(ctx, r)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if kind.OutcomeOf(outcome) == command.NotYet {
		return outcome
	}

	end := registration.EndRebootFailed
	if stoppedInstead(r.Command) {
		end = registration.EndStopped
	}
	if err := k.Registry.EndReboot(ctx, r.Plan.UUID, end); err != nil {
		return err
	}
	return outcome
}

// advance submits the next step, and always returns an outcome.
func (k reboot) advance(ctx context.Context, r *rebootRun) error {
	p := r.Plan
	if r.Rebooted {
		return kind.Failed("%s was restarted during the reboot of guest %s; see %s",
			k.Host, p.Guest, api.Advise("virtlvm guest show %s", p.Guest))
	}
	guest := instance{Guest: p.Guest, UUID: p.UUID, Host: k.Host}

	stopping, stopErr := k.shutDown(ctx, r)
	if stopping.Status == command.ChildRunning || k.isNewlyCancelled(ctx, r.Command) {
		return rebooting()
	}
	if stoppedInstead(r.Command) {
		return kind.Failed("guest %s was not rebooted, because it is being stopped", p.Guest)
	}
	starting, unread := k.Commands().Children(r.Command).Find(ctx, rebootKey(r.Command, "start"))
	tolerate.Log(ctx, "find a sub-command", unread)
	if stopping.Status == command.ChildDone || starting.Status != command.ChildAbsent {
		return k.startAgain(ctx, r.Command, guest)
	}

	notRebooted := kind.Failed("guest %s was not rebooted: %v", p.Guest, failure(stopping, stopErr))
	if stopping.Status == command.ChildAbsent {
		return notRebooted
	}
	request, unread := k.Jobs.Status(ctx, stopping.Key())
	tolerate.Log(ctx, "read the result of a shutdown request", unread)
	var isCovered bool
	var coverErr error
	if request.OK() && !p.Force {
		isCovered, coverErr = k.coverLateShutdown(ctx, guest)
	}

	now, err := k.Local().Running(p.Guest)
	if inventory.IsGone(err) { // it has stopped after all
		return k.startAgain(ctx, r.Command, guest)
	}
	if now.State == "shutdown" {
		return rebooting()
	}
	if isCovered {
		r.Note("if it still shuts down, it boots again, but without its pending changes")
	}
	if coverErr != nil {
		r.Note("if it still shuts down, start it with %s (%s)",
			api.Advise("virtlvm guest start %s", p.Guest), api.OneLine(coverErr.Error()))
	}
	return notRebooted
}

// shutDown submits the stop unless that has been done, and waits for it for a while.
func (k reboot) shutDown(ctx context.Context, r *rebootRun) (command.Child, error) {
	children := k.Commands().Children(r.Command)
	key := rebootKey(r.Command, "stop")
	child, err := children.Find(ctx, key)
	if err != nil {
		return child, err
	}
	if child.Status == command.ChildAbsent {
		if err := k.Registry.BeginReboot(r.Plan.UUID); err != nil {
			return child, err
		}
	}
	return children.SubmitAndWait(ctx, r.Command, key, command.NewRequest(api.KindGuestStop, k.Host, r.Plan.StopArgs))
}

// isNewlyCancelled reports whether a cancellation has arrived during this attempt. The next one then knows its reason.
func (k reboot) isNewlyCancelled(ctx context.Context, c command.Command) bool {
	now, err := k.Commands().View(ctx, c.ID, false)
	return err == nil && now.Cancelled != c.Cancelled
}

func rebooting() error { return kind.Waiting("the guest is rebooting") }

func failure(child command.Child, err error) error { return cmp.Or(err, command.ErrorOf(child.Text())) }

// coverLateShutdown turns the request to shut down, which cannot be withdrawn, into one to reboot. libvirt then resets the guest
// when it powers off, however late, unless it is asked to stop the guest meanwhile.
func (k reboot) coverLateShutdown(ctx context.Context, guest instance) (isCovered bool, _ error) {
	now, _ := k.Local().Running(guest.Guest) //nolint:errcheck // a guest that is not running has no XML
	dom, err := domain.ParseStatus(now.XML)
	if err != nil || dom.Power.NoButton {
		return false, nil //nolint:nilerr // it is not running, or has not received the request
	}
	lines := [][]string{guest.virsh("reboot", "--mode", "acpi")}
	if dom.Power.StopsOnReboot {
		lines = slices.Insert(lines, 0, guest.setAction("reboot", "restart"))
	}
	for _, argv := range lines {
		if _, err := k.Virsh.Run(ctx, run.Cmd{Name: argv[0], Args: argv[1:]}); err != nil {
			return false, err
		}
	}
	return true, nil
}

// startAgain ignores a cancellation, which must not leave the guest stopped. It waits for a command that has taken the guest meanwhile.
func (k reboot) startAgain(ctx context.Context, c command.Command, guest instance) error {
	c.Cancelled = ""
	request := command.NewRequest(api.KindGuestStart, k.Host, api.StartArgs{Guest: guest.Guest, On: k.Host})
	wasBusy := k.busy(ctx, guest.UUID)
	child, err := k.Commands().Children(c).SubmitAndWait(ctx, c, rebootKey(c, "start"), request)
	awaitsOtherCommand := child.Status == command.ChildAbsent && (wasBusy || k.busy(ctx, guest.UUID))
	if child.Status == command.ChildRunning || awaitsOtherCommand {
		return rebooting()
	}
	here, unread := k.Ask(ctx, k.Host, guest.query())
	tolerate.Log(ctx, "observe a rebooted guest", unread)
	if child.Status != command.ChildDone && !here.Running() {
		return kind.Failed("guest %s was shut down, but did not start again: %v", guest.Guest, failure(child, err))
	}
	return kind.Done("guest %s was rebooted on %s", guest.Guest, k.Host)
}

func (k reboot) busy(ctx context.Context, uuid string) bool {
	return k.Commands().WorksOn(ctx, command.GuestTarget(uuid, "").Volume)
}

func (reboot) judge(_ context.Context, r *rebootRun) error {
	return kind.Failed("%s failed during the reboot; unless the guest restarts automatically, run %s",
		r.Executor, api.Advise("virtlvm guest start %s", r.Plan.Guest))
}
