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
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/command/shared/refuse"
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

type stopRun = kind.Run[stopPlan]

// declare has no Cancel, because a request cannot be withdrawn from the guest. After a cancellation, status only stops waiting.
func (k stop) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.StopArgs, stopPlan]{
		Place:     k.place,
		Plan:      k.plan,
		Explain:   k.explain,
		Work:      kind.Always(kind.Work[stopPlan]{Start: k.begin, Status: k.status, Finish: k.finish}),
		Judge:     k.judge,
		Unplanned: func(a api.StopArgs) stopPlan { return stopPlan{instance: instance{Guest: a.Guest}} },
		Result:    func(_ context.Context, r *stopRun) any { return api.StopResult{Guest: r.Plan.Guest, Host: r.Plan.Host} },
	})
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
	case g.State == guestdisk.StatePaused:
		p.Obstacle = "it is paused until " + p.resumption().String()
	case g.State == "pmsuspended":
		p.Obstacle = "it is " + g.State
	case dom.Power.NoButton && domain.HasAgent(g.XML):
		p.Obstacle = "it has no ACPI, so it may halt without powering off"
	case dom.Power.NoButton:
		p.Obstacle = "it has neither ACPI nor a connected guest agent, so it does not receive a request to shut down"
		p.Deaf = true
	}
}

// place leaves a stopped guest to a host that defines it.
func (k stop) place(ctx context.Context, a api.StopArgs) (string, error) {
	q := locate.Query(a.Guest, "")
	if here, _ := k.Ask(ctx, k.Host, q); here.Running() || a.Guest == "" { //nolint:errcheck // locate asks again
		return "", nil
	}
	w := k.Lookup().Locate(ctx, q)
	hosts := w.Running()
	if len(hosts) > 1 {
		return "", refuse.BadRequest("a guest named %s is running on %s; select one of the hosts with --host",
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

// plan has a target that excludes no other command, so that a stop is never refused for one.
func (k stop) plan(ctx context.Context, a api.StopArgs) (command.Plan, error) {
	if a.Guest == "" {
		return command.Plan{}, refuse.BadRequest("no guest is specified")
	}
	if err := refuse.InvalidShutdownTimeout(a.Timeout); err != nil {
		return command.Plan{}, err
	}
	if a.Force && a.Timeout != 0 {
		return command.Plan{}, refuse.BadRequest("--force stops guest %s immediately; omit --shutdown-timeout", a.Guest)
	}
	i, err := k.find(ctx, a.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	p := stopPlan{instance: i, Force: a.Force, Timeout: time.Duration(cmp.Or(a.Timeout, api.DefaultShutdownTimeout)) * time.Second}
	p.Reboot = command.IsPartOf(ctx, api.KindGuestReboot) || ctx.Value(restartingKey{}) != nil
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
	target := command.GuestTarget("stop "+p.Guest, p.Guest)
	target.Shared = true
	return command.Plan{
		Targets: []command.Target{target}, Record: p, Backend: p.Host != "", Once: true, Guests: []api.PlannedGuest{row},
	}, nil
}

// unwritten is what a guest loses if it is powered off.
const unwritten = "whatever it has not written to its disks"

func (stop) explain(_ context.Context, d *command.Description, p stopPlan) error {
	if p.Host == "" {
		return nil
	}
	guest := command.GuestObject(p.Guest, p.UUID)
	d.Change(guest, api.PropertyState, command.StateOn(p.Host), command.StateOn(""))
	if p.Force {
		d.Lose(guest, unwritten)
	}
	return nil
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
	running := w.Running()
	switch {
	case slices.Contains(running, k.Host):
		here, _ := w.On(k.Host)
		i.Host = k.Host
		i.UUID = here.UUID
		return i, nil
	case len(running) > 0:
		return i, refuse.InUse("guest %s is running on %s, not on %s; repeat the command without --host", name, running[0], k.Host)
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

func (k stop) begin(ctx context.Context, r *stopRun) error {
	p := r.Plan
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
		tolerate.Log(ctx, "record the request to stop a guest", k.Registry.RequestStop(ctx, r.Key, p.UUID, p.Timeout+stopMargin))
	}
	lines := [][]string{p.virsh("shutdown")}
	switch {
	case p.Force:
		lines = [][]string{p.virsh("destroy")}
	case p.Restarts && !p.Deaf:
		lines = slices.Insert(lines, 0, p.setAction("poweroff", "destroy"))
	}
	return jobrun.Start(ctx, k.Jobs, r.Key, "stop "+p.Guest, job.Steps("stopping", lines...))
}

// status also waits for the release of the volumes, so that a start elsewhere can follow.
func (k stop) status(ctx context.Context, r *stopRun) (command.Status, error) {
	p := r.Plan
	if p.Host == "" {
		return command.Status{State: command.Ended}, nil
	}
	status, request := kind.JobStatus(ctx, k.Jobs, r.Key)
	hasTime := r.Cancelled == "" && k.Now().Sub(r.Created) < p.Timeout
	if !request.OK() || !hasTime {
		return status, nil
	}

	there, err := k.Ask(ctx, p.Host, p.query())
	if p.Deaf && there.Running() {
		return status, nil
	}
	mayRun := err != nil || there.Running()
	if mayRun {
		status.State = command.Running
		status.Progress.Phase = "waiting for the guest to shut down"
	} else if len(k.Engine.HoldsBy(p.UUID)) > 0 {
		status.State = command.Running
		status.Progress.Phase = "waiting for the release of the guest's volumes"
	}
	return status, nil
}

func (k stop) finish(ctx context.Context, r *stopRun) error {
	p := r.Plan
	var request job.Report
	if p.Host != "" {
		var err error
		request, err = jobrun.Result(ctx, k.Jobs, r.Key)
		if err != nil {
			return err
		}
	}
	if k.mayMeetStart(r.Command, p, request) {
		if outcome := k.outlastStarts(ctx, r); outcome != nil {
			return outcome
		}
	}

	answers := k.Lookup().Locate(ctx, p.query())
	there, answered := answers.On(p.Host)
	if there.Running() {
		if !p.Reboot { // the registry repeats it
			tolerate.Log(ctx, "record that a guest keeps running", k.Registry.WithdrawStop(ctx, r.Key, p.UUID))
		}
		return k.stillRuns(r, request)
	}
	if p.Host == k.Host && answered {
		k.awaitCopies(ctx, p.UUID)
	}
	if running := answers.Running(); len(running) > 0 {
		return kind.Failed("guest %s is now running on %s; repeat the command", p.Guest, running[0])
	}
	if request.OK() && answered {
		if p.Force {
			r.Note("it was powered off at once, without a shutdown")
		}
		return kind.Done("guest %s was stopped on %s", p.Guest, p.Host)
	}

	if err := k.Lookup().CheckLocated(ctx, p.Guest, answers); err != nil {
		return err
	}
	return k.keepStopped(ctx, r, k.SavedOn(ctx, p.Guest, answers), answers.Defined())
}

// stillRuns says why a guest has not stopped.
func (k stop) stillRuns(r *stopRun, request job.Report) error {
	p := r.Plan
	switch {
	case p.Obstacle != "" && k.Now().Sub(r.Created) >= p.Timeout:
		return kind.Failed("guest %s did not shut down within %s and is still running on %s: %s; power it off with --force",
			p.Guest, p.Timeout, p.Host, p.obstacle())
	case p.Obstacle != "" && r.Cancelled == "":
		return kind.Failed("cannot stop guest %s on %s: %s; correct that, or power it off with --force", p.Guest, p.Host, p.obstacle())
	case !request.OK():
		return kind.Failed("cannot stop guest %s on %s: %s",
			p.Guest, p.Host, jobrun.FailureReason(k.Jobs, r.Command, request, r.Status.StartErr))
	case r.Cancelled != "" || p.Force:
		return kind.Failed("guest %s is still running on %s, but may yet stop", p.Guest, p.Host)
	}
	return kind.Failed("guest %s did not shut down within %s and is still running on %s; wait, or power it off with --force",
		p.Guest, p.Timeout, p.Host)
}

// awaitCopies lets the copies that have lost their QEMU end. Until then, they keep other commands from the guest, even a start.
func (k stop) awaitCopies(ctx context.Context, uuid string) {
	if k.Commands() == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, copyPatience)
	defer cancel()
	k.Commands().AwaitSelected(ctx, func(c command.Command) bool { return command.CopiesDisksOf(c, uuid) })
}

// keepStopped cancels the automatic restart of a guest that has stopped for another reason, such as a host failure.
func (k stop) keepStopped(ctx context.Context, r *stopRun, saved, hosts []string) error {
	p := r.Plan
	if p.UUID != "" && !p.Reboot {
		k.Lookup().ClearCrashAlarms(ctx, p.UUID, hosts)
		err := k.Registry.SetStopped(ctx, p.UUID)
		if kind.IsOutcomeOpen(ctx, err) { // even after a cancellation, because the record decides whether the guest is restarted
			return err
		}
		if err != nil {
			return kind.Failed("guest %s is not running, but may be restarted automatically: %v", p.Guest, err)
		}
	}
	if len(saved) > 0 {
		r.Note("it keeps its managed-save image on %s, from which it resumes unless you start it with --discard-saved",
			strings.Join(saved, " and "))
	}
	return kind.Done("guest %s is not running", p.Guest)
}

// judge finds a failure for a registered guest that has died with its host, because it may be about to restart.
func (k stop) judge(ctx context.Context, r *stopRun) error {
	p := r.Plan
	answers := k.Lookup().Locate(ctx, p.query())
	if running := answers.Running(); len(running) > 0 {
		return kind.Failed("guest %s is running on %s; repeat the command", p.Guest, running[0])
	}
	if k.Registry.Registered(p.Guest) {
		return kind.Failed("%s failed while stopping guest %s, which may be restarted automatically; repeat the command",
			r.Executor, p.Guest)
	}
	if err := k.Lookup().CheckLocated(ctx, p.Guest, answers); err != nil {
		return err
	}
	return kind.Done("guest %s is not running", p.Guest)
}

func (p stopPlan) resumption() api.Remedy { return api.Advise("virtlvm guest resume %s", p.Guest) }

// obstacle returns the stored Obstacle with its remedy, if it shows one.
func (p stopPlan) obstacle() api.Text {
	return api.Text{Message: p.Obstacle, Remedies: api.RemediesIn(p.Obstacle, []api.Remedy{p.resumption()})}
}
