package hosting

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/libvirt/domain/derive"
)

// reboot implements guest.reboot as a stop and a start, because only a new QEMU reads the definition.
type reboot struct{ cluster }

type rebootPlan struct {
	api.StopArgs
	UUID string `json:"uuid"`
}

// stoppedInstead is the reason with which guest.stop cancels a reboot.
const stoppedInstead = "the guest is being stopped"

// rebootTarget is not the guest itself, so that the start is accepted.
func rebootTarget(uuid, name string) command.Target { return deps.GuestTarget("reboot "+uuid, name) }

func forReboot(stop command.Command) bool { return strings.Contains(stop.Cause, api.KindGuestReboot) }

// interruptReboot keeps a reboot from undoing a stop.
func (k cluster) interruptReboot(ctx context.Context, stop command.Command, uuid string) {
	if m := k.Commands(); m != nil && !forReboot(stop) {
		ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
		defer cancel()
		m.Interrupt(ctx, stoppedInstead, func(c command.Command) bool {
			return len(c.Targets) > 0 && c.Targets[0].Volume == rebootTarget(uuid, "").Volume
		})
	}
}

// Place implements deps.Command.
func (k reboot) Place(ctx context.Context, a api.StopArgs) (string, error) {
	host, err := k.HostOf(ctx, a.Guest)
	if err != nil {
		return "", err
	}
	return host, k.Require(ctx, api.FeatureSettings, host)
}

// Plan implements deps.Command.
func (k reboot) Plan(ctx context.Context, a api.StopArgs) (command.Plan, error) {
	g, err := k.Lookup().Resolve(ctx, a.Guest)
	if err == nil {
		err = cmp.Or(g.CheckLocated(), g.CheckHere(), k.check(ctx, g, a))
	}
	if err != nil {
		return command.Plan{}, err
	}
	out, err := stop(k).Plan(ctx, a)
	if err != nil {
		return out, err
	}
	for _, change := range k.Local().DiskChanges()[g.Name] {
		api.Warn(ctx, api.WarnLiveOnly, "", "the reboot applies the disks of the definition: %s", change)
	}
	out.Targets, out.Guests[0].To, out.Guests[0].Reason = []command.Target{rebootTarget(g.UUID, g.Name)}, k.Host, out.Guests[0].Reason+", and started again"
	out.Record, err = deps.EncodePlan(rebootPlan{a, g.UUID})
	return out, err
}

// check refuses a guest that would not stop, or not start again.
func (k reboot) check(ctx context.Context, g lookup.Guest, a api.StopArgs) error {
	if !g.Running() {
		return deps.InUse("guest %s is not running; use 'virtlvm guest start'", a.Guest)
	}
	now, busy := k.Local().Running(g.Name)
	doc, undefined := k.Lookup().Document(g.Name)
	switch {
	case busy != nil:
		return busy
	case undefined != nil:
		return deps.InUse("guest %s is transient on %s, so it could not start again; register or define it first", a.Guest, k.Host)
	case now.State != deps.StateRunning && !a.Force:
		return deps.InUse("guest %s is %s, so it cannot shut down; resume it, or add --force", a.Guest, now.State)
	case k.Commands().WorksOn(ctx, deps.GuestTarget(g.UUID, "").Volume):
		return deps.InUse("another command is working on guest %s; see 'virtlvm command list'", a.Guest)
	}
	// The guest's present memory becomes free, so only the rest must be available.
	wanted, _ := derive.Settings(doc)
	present, _ := derive.Settings(now.XML)
	added, err := (&derive.Edit{Memory: max(wanted.Memory-present.Memory, deps.Mebibyte)}).Apply(doc)
	if err != nil {
		return nil //nolint:nilerr // its memory has a structure that only the start can judge
	}
	here := k.Placement().Survey(ctx, k.Peers, []string{k.Host}, placement.Guest{Name: g.Name, Definition: added}).ChooseOrTry(0, placement.Rules{})
	if here.Host == "" {
		return deps.Unsupported("guest %s could not start again on %s; correct that, or migrate it first", a.Guest, here)
	}
	return nil
}

// Start implements deps.Command. Finish submits the steps.
func (reboot) Start(context.Context, command.Command, rebootPlan) error { return nil }

// Status implements deps.Command.
func (reboot) Status(context.Context, command.Command, rebootPlan) (command.Status, error) {
	return command.Status{Where: command.Ended}, nil
}

func rebootKey(c command.Command, step string) string { return "command " + c.Key + " " + step }

// Cancel implements deps.Command. It ends the wait for the shutdown.
func (k reboot) Cancel(ctx context.Context, c command.Command) error {
	children := k.Commands().Children(c)
	child, err := children.Find(ctx, rebootKey(c, "stop"))
	return errors.Join(err, children.Cancel(ctx, child))
}

// Finish implements deps.Command.
func (k reboot) Finish(ctx context.Context, c command.Command, p rebootPlan, _ command.Status) (command.Verdict, error) {
	v, end := deps.NotDone("%s was restarted during the reboot of guest %s; see 'virtlvm guest show'", k.Host, p.Guest), registration.EndRebootFailed
	if !c.Rebooted {
		v = k.advance(ctx, c, p)
	}
	if v.Outcome == command.NotYet || ctx.Err() != nil {
		return v, ctx.Err()
	}
	if c.Cancelled == stoppedInstead {
		end = registration.EndStopped
	}
	return v, k.Registry.EndReboot(ctx, p.UUID, end)
}

func (k reboot) advance(ctx context.Context, c command.Command, p rebootPlan) command.Verdict {
	children, waiting := k.Commands().Children(c), command.Verdict{Outcome: command.NotYet, Reason: "the guest is rebooting", Running: true}
	failure := func(child command.Child, err error) error { return cmp.Or(err, errors.New(child.Result())) }
	child, err := children.Find(ctx, rebootKey(c, "stop"))
	if err == nil && child.Status == command.ChildAbsent {
		err = k.Registry.BeginReboot(p.UUID)
	}
	if err == nil {
		child, err = children.Follow(ctx, c, rebootKey(c, "stop"), command.NewRequest(api.KindGuestStop, k.Host, p.StopArgs))
	}
	if now, err := k.Commands().View(ctx, c.ID, false); child.Status == command.ChildRunning || err == nil && now.Cancelled != c.Cancelled {
		return waiting
	}
	switch {
	case c.Cancelled == stoppedInstead:
		return deps.NotDone("guest %s was not rebooted, because it is being stopped", p.Guest)
	case child.Status != command.ChildDone:
		return deps.NotDone("guest %s was not rebooted: %v; if it still shuts down, start it with 'virtlvm guest start'", p.Guest, failure(child, err))
	}
	c.Cancelled = "" // it must not leave the guest stopped
	child, err = children.Follow(ctx, c, rebootKey(c, "start"), command.NewRequest(api.KindGuestStart, k.Host, api.StartArgs{Guest: p.Guest, On: k.Host}))
	if child.Status == command.ChildRunning {
		return waiting
	}
	if here, _ := k.ask(ctx, k.Host, query(p.Guest, p.UUID)); child.Status != command.ChildDone && !here.Running() {
		return deps.NotDone("guest %s was shut down, but did not start again: %v", p.Guest, failure(child, err))
	}
	return deps.Done("guest %s was rebooted on %s", p.Guest, k.Host)
}

// Investigate implements deps.Command.
func (reboot) Investigate(_ context.Context, c command.Command) (command.Verdict, error) {
	return deps.NotDone("%s failed during the reboot; unless the guest restarts automatically, run 'virtlvm guest start'", c.Executor), nil
}

// Result implements deps.Command.
func (reboot) Result(_ context.Context, c command.Command, p rebootPlan) any {
	return api.StartResult{Guest: p.Guest, Host: c.Executor, Hosts: []api.HostVerdict{}}
}
