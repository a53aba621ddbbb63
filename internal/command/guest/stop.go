package guest

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// stop implements guest.stop. A job asks libvirt, and the command waits until the guest is gone.
type stop struct{ locate.Locator }

// stopMargin is how long the request for a stop outlasts its timeout, unless the command withdraws it.
const stopMargin = time.Minute

// copyPatience is how long a stop waits for the commands that were copying the guest's disks.
const copyPatience = 10 * time.Second

// stopPlan has no Host if the guest was not running. Unless the stop is forced, a guest that libvirt is launching counts as that.
type stopPlan struct {
	instance
	Force   bool          `json:"force,omitempty"`
	Timeout time.Duration `json:"timeout"`
	// Reboot is set if virtlvm starts the guest again, so that the stop is not deliberate.
	Reboot bool `json:"reboot,omitempty"`
	// Restarts is set if libvirt would boot the guest again when it powers off.
	Restarts bool `json:"restarts,omitempty"`
	// Obstacle is why the guest may not shut down. With Deaf, it cannot even receive the request, so the command does not wait.
	Obstacle string `json:"obstacle,omitempty"`
	Deaf     bool   `json:"deaf,omitempty"`
}

type restartingKey struct{}

// ForRestart marks the stops that are submitted with a context as part of a restart. No client can claim that.
func ForRestart(ctx context.Context) context.Context {
	return context.WithValue(ctx, restartingKey{}, true)
}

// observePower notes what keeps a guest that runs on this host from shutting down.
func (k stop) observePower(p *stopPlan) {
	g, _ := k.Local().Running(p.Guest) //nolint:errcheck // no state prevents the attempt
	if isLaunching(g) && !p.Reboot {
		p.Host = ""
		return
	}
	dom, err := domain.ParseStatus(g.XML)
	if err != nil {
		return
	}
	p.Restarts = dom.Power.RestartsOnPoweroff
	switch {
	case g.State == deps.StatePaused:
		p.Obstacle = "it is paused until " + api.Advise("virtlvm guest resume %s", p.Guest)
	case g.State == "pmsuspended":
		p.Obstacle = "it is " + g.State
	case dom.Power.NoButton && domain.HasAgent(g.XML):
		p.Obstacle = "it has no ACPI, so it may halt without powering off"
	case dom.Power.NoButton:
		p.Obstacle, p.Deaf = "it has neither ACPI nor a connected guest agent, so it does not receive a request to shut down", true
	}
}

// Place implements deps.Command. A stopped guest is handled by a host that defines it.
func (k stop) Place(ctx context.Context, a api.StopArgs) (string, error) {
	q := locate.Query(a.Guest, "")
	if here, _ := k.Ask(ctx, k.Host, q); here.Running() || a.Guest == "" { //nolint:errcheck // locate asks again
		return "", nil
	}
	w := k.Lookup().Locate(ctx, q)
	hosts := w.Running()
	if len(hosts) > 1 {
		return "", deps.BadRequest("a guest named %s is running on %s; select one of the hosts with --host",
			a.Guest, strings.Join(hosts, " and "))
	}
	if len(hosts) == 0 && !slices.Contains(w.Defined(), k.Host) {
		hosts = w.Defined()
	}
	if len(hosts) == 0 {
		return "", nil
	}
	return hosts[0], nil
}

// Plan implements deps.Command. Its target excludes no other command, so that a stop is never refused for one.
func (k stop) Plan(ctx context.Context, a api.StopArgs) (command.Plan, error) {
	switch err := deps.CheckShutdownTimeout(a.Timeout); {
	case a.Guest == "":
		return command.Plan{}, deps.BadRequest("no guest is specified")
	case err != nil:
		return command.Plan{}, err
	case a.Force && a.Timeout != 0:
		return command.Plan{}, deps.BadRequest("--force stops guest %s immediately; omit --shutdown-timeout", a.Guest)
	}
	i, err := k.find(ctx, a.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	p := stopPlan{instance: i, Force: a.Force, Timeout: time.Duration(cmp.Or(a.Timeout, api.DefaultShutdownTimeout)) * time.Second}
	_, rebooting := rebootOf(ctx)
	p.Reboot = rebooting || ctx.Value(restartingKey{}) != nil
	if p.Host == k.Host && !p.Force {
		k.observePower(&p)
	}
	row := api.PlannedGuest{Guest: p.Guest, From: p.Host, Reason: "it will be asked to shut down within " + p.Timeout.String()}
	switch {
	case p.Host == "":
		row.Reason = "it is not running"
	case p.Force:
		row.Reason = "it will be powered off"
	case p.Obstacle != "":
		row.Reason += ", but " + p.Obstacle
	case p.Restarts:
		row.Reason += ", and its on_poweroff setting will be overridden until then"
	}
	target := deps.GuestTarget("stop "+p.Guest, p.Guest)
	target.Shared = true
	return command.Plan{Targets: []command.Target{target}, Record: p, Backend: p.Host != "", Once: true, Guests: []api.PlannedGuest{row}}, nil
}

// find depends on other hosts only if the guest does not run on this one.
func (k stop) find(ctx context.Context, name string) (i instance, err error) {
	i.Guest = name
	snap, _ := k.Local().Observe(i.query()) //nolint:errcheck // locate reports the error
	for _, g := range snap.ByUUID {
		if g.Name == name && g.Alive != running.Gone {
			return instance{Guest: name, UUID: g.UUID, Host: k.Host}, nil
		}
	}
	w := k.Lookup().Locate(ctx, i.query())
	switch running := w.Running(); {
	case slices.Contains(running, k.Host):
		here, _ := w.On(k.Host)
		i.Host = k.Host
		i.UUID = here.UUID
		return i, nil
	case len(running) > 0:
		return i, deps.InUse("guest %s is running on %s, not on %s; repeat the command without --host", name, running[0], k.Host)
	case len(w.Defined()) == 0 && w.Err() == nil:
		return i, unknownGuest(name)
	}
	dom, unread := k.Local().Defined(name)
	tolerate.Log(ctx, "read the definition of a stopped guest", unread)
	if dom != nil {
		i.UUID = dom.UUID
	}
	return i, k.Lookup().CheckLocated(ctx, name, w)
}

func (k stop) Start(ctx context.Context, c command.Command, p stopPlan) error {
	if !p.Reboot {
		k.Registry.CancelLeaving(p.UUID, "")
	}
	if p.Host == "" { // Finish cancels the starts on all hosts
		return nil
	}
	if !p.Reboot {
		_, err := k.cancelStartsHere(ctx, k.Host, p.instance)
		tolerate.Log(ctx, "observe a guest", err) // only the cancellation matters here
		k.interruptReboot(ctx, p.UUID)
	}
	if p.Host == k.Host && !p.Reboot {
		// After a failure, the release hook still records the stop.
		tolerate.Log(ctx, "record the request to stop a guest", k.Registry.RequestStop(ctx, c.Key, p.UUID, p.Timeout+stopMargin))
	}
	lines := [][]string{p.virsh("shutdown")}
	switch {
	case p.Force:
		lines = [][]string{p.virsh("destroy")}
	case p.Restarts && !p.Deaf:
		lines = slices.Insert(lines, 0, p.setAction("poweroff", "destroy"))
	}
	return deps.StartJob(ctx, k.Jobs, c.Key, "stop "+p.Guest, job.Steps("stopping", lines...))
}

// Status implements deps.Command. It also waits for the release of the volumes, so that a start elsewhere can follow.
func (k stop) Status(ctx context.Context, c command.Command, p stopPlan) (command.Status, error) {
	if p.Host == "" {
		return command.Status{Where: command.Ended}, nil
	}
	s, r := deps.JobStatus(ctx, k.Jobs, c.Key)
	if r.OK() && c.Cancelled == "" && k.Now().Sub(c.Created) < p.Timeout {
		there, err := k.Ask(ctx, p.Host, p.query())
		if p.Deaf && there.Running() {
			return s, nil
		}
		if err != nil || there.Running() || len(k.Engine.HoldsBy(p.UUID)) > 0 {
			s.Where, s.Progress.Phase = command.Running, "waiting for the guest to shut down"
			if err == nil && !there.Running() {
				s.Progress.Phase = "waiting for the release of the guest's volumes"
			}
		}
	}
	return s, nil
}

// Cancel implements deps.Command. A request cannot be withdrawn from the guest; Status only stops waiting.
func (stop) Cancel(context.Context, command.Command) error { return nil }

func (k stop) Finish(ctx context.Context, c command.Command, p stopPlan, s command.Status) (command.Verdict, error) {
	var r job.Report
	var err error
	if p.Host != "" {
		if r, err = deps.JobResult(ctx, k.Jobs, c.Key); err != nil {
			return command.Verdict{}, err
		}
	}
	if k.mayMeetStart(c, p, r) {
		verdict, err := k.outlastStarts(ctx, c, p)
		if err != nil {
			return command.Verdict{}, err
		}
		if verdict != nil {
			return *verdict, nil
		}
	}
	w := k.Lookup().Locate(ctx, p.query())
	there, answered := w.On(p.Host)
	if there.Running() && !p.Reboot {
		tolerate.Log(ctx, "record that a guest keeps running", k.Registry.WithdrawStop(ctx, c.Key, p.UUID)) // the registry repeats it
	}
	if p.Host == k.Host && answered && !there.Running() {
		k.awaitCopies(ctx, p.UUID)
	}
	switch running := w.Running(); {
	case there.Running() && p.Obstacle != "" && k.Now().Sub(c.Created) >= p.Timeout:
		return deps.NotDone("guest %s did not shut down within %s and is still running on %s: %s; power it off with --force",
			p.Guest, p.Timeout, p.Host, p.Obstacle), nil
	case there.Running() && p.Obstacle != "" && c.Cancelled == "":
		return deps.NotDone("cannot stop guest %s on %s: %s; correct that, or power it off with --force", p.Guest, p.Host, p.Obstacle), nil
	case there.Running() && !r.OK():
		return deps.NotDone("cannot stop guest %s on %s: %s", p.Guest, p.Host, deps.FailureReason(k.Jobs, c, r, s.Began)), nil
	case there.Running() && (c.Cancelled != "" || p.Force):
		return deps.NotDone("guest %s is still running on %s, but may yet stop", p.Guest, p.Host), nil
	case there.Running():
		return deps.NotDone("guest %s did not shut down within %s and is still running on %s; wait, or power it off with --force",
			p.Guest, p.Timeout, p.Host), nil
	case len(running) > 0:
		return deps.NotDone("guest %s is now running on %s; repeat the command", p.Guest, running[0]), nil
	case r.OK() && answered && p.Force:
		return deps.Done("guest %s was stopped on %s; it was powered off at once, without a shutdown", p.Guest, p.Host), nil
	case r.OK() && answered:
		return deps.Done("guest %s was stopped on %s", p.Guest, p.Host), nil
	}
	if err := k.Lookup().CheckLocated(ctx, p.Guest, w); err != nil {
		return command.Verdict{}, err
	}
	return k.keepStopped(ctx, c, p, k.SavedOn(ctx, p.Guest, w), w.Defined())
}

// awaitCopies lets the copies that have lost their QEMU end. Until then, they keep other commands from the guest, even a start.
func (k stop) awaitCopies(ctx context.Context, uuid string) {
	if k.Commands() == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, copyPatience)
	defer cancel()
	k.Commands().AwaitSelected(ctx, func(c command.Command) bool { return deps.CopiesDisksOf(c, uuid) })
}

// keepStopped cancels the automatic restart of a guest that has stopped for another reason, such as a host failure.
func (k stop) keepStopped(ctx context.Context, c command.Command, p stopPlan, saved, hosts []string) (command.Verdict, error) {
	v := deps.Done("guest %s is not running", p.Guest)
	if len(saved) > 0 {
		v.Reason += "; it keeps its managed-save image on " + strings.Join(saved, " and ") +
			", from which it resumes unless you start it with --discard-saved"
	}
	if p.UUID != "" && !p.Reboot {
		k.Lookup().Settle(ctx, p.UUID, hosts)
		if err := k.Registry.SetStopped(ctx, p.UUID); deps.OutcomeUnknown(ctx, err) {
			return command.Verdict{}, err
		} else if err != nil {
			v = deps.NotDone("guest %s is not running, but may be restarted automatically: %v", p.Guest, err)
		}
	}
	return k.Conclude(ctx, c.Key, v)
}

// Investigate implements deps.Command. A registered guest that died with its host may be about to restart.
func (k stop) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var p stopPlan
	var a api.StopArgs
	if err := deps.DecodePlanOrArgs(c, &p, &a); err != nil {
		return command.Verdict{}, err
	}
	p.Guest = cmp.Or(p.Guest, a.Guest)
	w := k.Lookup().Locate(ctx, p.query())
	if running := w.Running(); len(running) > 0 {
		return deps.NotDone("guest %s is running on %s; repeat the command", p.Guest, running[0]), nil
	}
	if k.Registered(p.Guest) {
		return deps.NotDone("%s failed while stopping guest %s, which may be restarted automatically; repeat the command",
			c.Executor, p.Guest), nil
	}
	return deps.Done("guest %s is not running", p.Guest), k.Lookup().CheckLocated(ctx, p.Guest, w)
}

func (stop) Result(_ context.Context, _ command.Command, p stopPlan) any {
	return api.StopResult{Guest: p.Guest, Host: p.Host}
}
