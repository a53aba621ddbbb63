package guest

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/command/shared/recovery"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/rules"
)

// start implements guest.start by running virsh in a job. The hook locks the volumes as in any start.
type start struct{ locate.Locator }

type startPlan struct {
	instance
	Hosts []api.HostVerdict `json:"hosts"`
	// Discard is set if managed-save images are discarded. Images are the live hosts that have one.
	Discard bool     `json:"discard,omitempty"`
	Images  []string `json:"images,omitempty"`
	// Repeats counts the further jobs after a command of another host has had the guest's record, first at Refused.
	Repeats int       `json:"repeats,omitempty"`
	Refused time.Time `json:"refused,omitzero"`
	// Memory, Huge and PageSize are those of placement.Fit. Overcommits is set if the plan has warned of that.
	Memory      int64 `json:"memory,omitempty"`
	Huge        bool  `json:"huge,omitempty"`
	PageSize    int64 `json:"page_size,omitempty"`
	Overcommits bool  `json:"overcommits,omitempty"`

	// survey and rules have led to the choice. A stored plan has neither.
	survey placement.Survey
	rules  placement.Rules
}

type startRun = kind.Run[startPlan]

func (k start) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.StartArgs, startPlan]{
		Place:     k.place,
		Plan:      k.plan,
		Explain:   k.explain,
		Work:      kind.Always(kind.Work[startPlan]{Start: k.begin, Status: k.status, Finish: k.finish, Cancel: k.cancel}),
		Judge:     k.judge,
		Unplanned: func(a api.StartArgs) startPlan { return startPlan{instance: instance{Guest: a.Guest, Host: a.On}} },
		Result: func(_ context.Context, r *startRun) any {
			return api.StartResult{Guest: r.Plan.Guest, Host: r.Plan.Host, Hosts: r.Plan.Hosts}
		},
	})
}

func (k start) place(ctx context.Context, a api.StartArgs) (string, error) {
	if a.On == "" {
		starting := k.startsUnderWay(ctx, a.Guest)
		p, err := k.choose(ctx, a, nil, starting...)
		if err != nil || command.IsPreview(ctx) {
			return p.Host, err
		}
		return cmp.Or(k.claimHost(ctx, p, starting), p.Host), nil
	}
	if err := k.LiveHosts(ctx).Check(a.On); err != nil {
		return "", err
	}
	return a.On, nil
}

// plan has the executor start the guest if it is fit, even if another host has become better.
func (k start) plan(ctx context.Context, a api.StartArgs) (command.Plan, error) {
	guest, isRebooted, err := k.rebootOf(ctx)
	if err != nil {
		return command.Plan{}, err
	}
	if isRebooted {
		return k.planAgain(ctx, guest)
	}
	plan, err := k.planHere(ctx, a)
	if err != nil {
		k.withdraw(ctx, startPlan{instance: instance{Guest: a.Guest}})
	}
	return plan, err
}

func (k start) planHere(ctx context.Context, a api.StartArgs) (command.Plan, error) {
	p, err := k.choose(ctx, a, nil)
	if err != nil {
		return command.Plan{}, err
	}
	i := slices.IndexFunc(p.Hosts, func(v api.HostVerdict) bool { return v.Host == k.Host })
	if i < 0 {
		return command.Plan{}, refuse.BadRequest("cannot start guest %s on %s from a command that runs on %s; omit --host",
			a.Guest, a.On, k.Host)
	}
	p.Host = k.Host
	reason := p.Hosts[i].Reason
	if !p.Hosts[i].Fit {
		return command.Plan{}, refuse.Unsupported("cannot start guest %s on %s: %s", a.Guest, k.Host, reason)
	}
	fit := p.survey.Host(k.Host).Fits[0]
	fit.WarnOfOvercommit(ctx, a.Guest, k.Host)
	p.Memory = fit.Memory
	p.Huge = fit.Huge
	p.PageSize = fit.PageSize
	p.Overcommits = fit.Overcommits(0)
	k.Restarts().WarnOfUnprotected(ctx, ha.Change{Moves: []ha.Move{{Resident: fit.Resident(), To: k.Host}}})
	rules.Warn(ctx, rules.Of(ctx, k.Deps, p.UUID, nil), k.Host)
	dom, unread := k.Local().Defined(a.Guest)
	tolerate.Warn(ctx, "check the uplinks of the guest", unread)
	if dom != nil {
		for _, link := range k.Uplinks.Down(ctx, dom.Links) {
			api.Warn(ctx, api.WarnPlacement, k.Host, "%s has no uplink on %s, so guest %s is cut off there", link, k.Host, a.Guest)
		}
	}
	if len(p.Images) > 0 {
		reason += "; its managed-save image on " + strings.Join(p.Images, " and ") + " is discarded"
	}
	return p.plan(reason)
}

// planAgain plans the start within a reboot. The guest was judged before its shutdown, so now only the hook can refuse it.
func (k start) planAgain(ctx context.Context, guest instance) (command.Plan, error) {
	if running := k.Lookup().Locate(ctx, guest.query()).Running(); len(running) > 0 {
		return command.Plan{}, runsAlready(guest.Guest, running)
	}
	return startPlan{instance: guest}.plan("it is being rebooted")
}

func runsAlready(guest string, hosts []string) error {
	return refuse.InUse("guest %s is already running on %s", guest, strings.Join(hosts, " and "))
}

func (p startPlan) plan(reason string) (command.Plan, error) {
	return command.Plan{
		Targets: []command.Target{command.GuestTarget(cmp.Or(p.UUID, p.Guest), p.Guest)}, Record: p, Backend: true, Once: true,
		Guests: []api.PlannedGuest{{Guest: p.Guest, To: p.Host, Reason: reason, Hosts: p.Hosts}},
	}, nil
}

func (k start) explain(ctx context.Context, d *command.Description, p startPlan) error {
	guest := command.GuestObject(p.Guest, p.UUID)
	d.Change(guest, api.PropertyState, command.StateOn(""), command.StateOn(p.Host))
	if len(p.Images) > 0 {
		d.Lose(guest, "its saved memory on "+strings.Join(p.Images, " and "))
	}
	k.foreseeOutdatedDisks(ctx, p)
	return k.foreseeRefusedImage(ctx, p)
}

// choose selects a host for a guest that runs nowhere. Before a reboot, present is the XML of the guest, which still runs on a.On.
// The guests in starting count as running on their hosts.
func (k start) choose(ctx context.Context, a api.StartArgs, present []byte, starting ...instance) (p startPlan, err error) {
	p.Guest = a.Guest
	if a.Guest == "" {
		return p, refuse.BadRequest("no guest is specified")
	}
	live := k.LiveHosts(ctx)
	w := k.Lookup().Locate(ctx, p.query())
	running := w.Running()
	if present != nil {
		running = slices.DeleteFunc(running, func(host string) bool { return host == a.On })
	}
	hosts := live.Names
	there, _ := w.On(cmp.Or(running...))
	switch {
	case len(running) == 1 && there.State == guestdisk.StatePaused:
		return p, refuse.InUse("%v, but its CPUs are paused; to let it continue, run %s",
			runsAlready(a.Guest, running), api.Advise("virtlvm guest resume %s", a.Guest))
	case len(running) > 0:
		return p, runsAlready(a.Guest, running)
	case len(w.Defined()) == 0:
		return p, k.Absences().Explain(ctx, a.Guest, unknownGuest(a.Guest))
	case a.On != "":
		if err := live.Check(a.On); err != nil {
			return p, err
		}
		hosts = []string{a.On}
	}
	var saved []string
	p.Discard = a.DiscardSaved
	if p.Discard {
		p.Images = w.WithImage()
	} else {
		saved = k.SavedOn(ctx, a.Guest, w)
	}
	if len(saved) > 0 {
		if err := checkResumable(a, saved, w); err != nil {
			return p, err
		}
	}
	guests := []placement.Guest{{Name: a.Guest}}
	for _, other := range starting {
		guests = append(guests, placement.Guest{Name: other.Guest})
	}
	survey := k.survey(ctx, hosts, w, guests)
	if present != nil {
		survey[0].Fits[0] = survey[0].Fits[0].Replacing(present)
	}
	p.UUID, err = k.narrow(ctx, a, survey, w, saved)
	if err != nil {
		return p, err
	}
	var inForce placement.Rules
	if present == nil { // a reboot moves nothing, so it cannot break a rule
		inForce, err = k.rules(ctx, p.instance)
		if err != nil {
			return p, err
		}
	}
	p.survey = survey
	p.rules = inForce
	choice := k.chooseBeside(survey, inForce, starting)
	p.Host = choice.Host
	p.Hosts = choice.Hosts
	if p.Host == "" {
		if len(saved) > 0 {
			return p, refuse.Unsupported("cannot resume guest %s on %s; %s", a.Guest, choice, discardAdvice)
		}
		return p, refuse.Unsupported("cannot start guest %s on %s", a.Guest, choice)
	}
	if a.On != "" && len(saved) == 0 {
		if err := k.checkTogether(ctx, a, inForce); err != nil {
			return p, err
		}
	}
	return p, k.Lookup().CheckLocated(ctx, a.Guest, w)
}

// survey asks some hosts about the first guest and others. It also asks the host that has last run the first, to compare its secrets.
func (k start) survey(ctx context.Context, hosts []string, w lookup.Answers, guests []placement.Guest) placement.Survey {
	entry, _ := k.Registry.Lookup(k.registeredUUIDs()[guests[0].Name])
	if entry.Guest == nil || !strings.Contains(entry.Guest.Definition.XML, "secret") {
		return k.Placement().Survey(ctx, k.Peers, hosts, guests...)
	}
	tolerate.Log(ctx, "read a guest record again", k.Registry.Reread(ctx, entry.Volume.VG, entry.UUID)) // for its last host
	if later, _ := k.Registry.Lookup(entry.UUID); later.Guest != nil {
		entry = later
	}

	asked := hosts
	last := entry.Guest.Run.Host.Name
	if _, answers := w.On(last); answers && !slices.Contains(hosts, last) {
		asked = append(slices.Clip(hosts), last)
	}
	survey := k.Placement().Survey(ctx, k.Peers, asked, guests...)
	if reference := survey.Host(last); reference != nil && reference.Fits[0].UUID == entry.UUID {
		survey.CompareSecrets(0, entry.Guest.Run)
	}
	return survey[:len(hosts)]
}

// startsUnderWay returns the other guests that this host has submitted or accepted an unfinished start for, and those whose plans
// the client has seen. Without them, guests that are started together would all choose the same host.
func (k start) startsUnderWay(ctx context.Context, except string) (starting []instance) {
	open, err := k.Commands().List(ctx, api.CommandFilter{States: []string{api.StateOpen}, Submitted: true, Limit: 200})
	tolerate.Log(ctx, "list the unfinished starts", err) // placement is only advice
	for _, c := range open {
		if guest := (command.Child{Command: c}).Subject(); c.Kind == api.KindGuestStart && guest != except {
			starting = append(starting, instance{Guest: guest, Host: c.Executor})
		}
	}
	for _, planned := range command.Assumed(ctx) {
		if planned.Guest != except && planned.To != "" {
			starting = append(starting, instance{Guest: planned.Guest, Host: planned.To})
		}
	}
	return starting
}

// chooseBeside selects the host for the first guest of a survey, whose other guests are those in starting. They only influence
// the choice, because their memory may be counted twice.
func (k start) chooseBeside(survey placement.Survey, rules placement.Rules, starting []instance) placement.Choice {
	survey.Reset()
	rules.Layout = rules.Layout.Clone()
	uuids := k.registeredUUIDs()
	for i, other := range starting {
		survey.Promise(i+1, other.Host)
		rules.Layout.Put(uuids[other.Guest], other.Host)
	}
	if choice := survey.Choose(0, rules); choice.Host != "" && !rules.Judge(choice.Host).Separates() {
		return choice
	}
	survey.Reset()
	return survey.ChooseOrTry(0, rules)
}

// registeredUUIDs returns the UUIDs of the registered guests, by name and by UUID. Of several guests with a name, it has the lowest.
func (k start) registeredUUIDs() map[string]string {
	uuids := map[string]string{}
	for _, entry := range slices.Backward(k.Registry.Entries()) {
		uuids[entry.Name] = entry.UUID
		uuids[entry.UUID] = entry.UUID
	}
	return uuids
}

// rules returns the guest's placement rules. If no host has reported its UUID, the local definition supplies it.
func (k start) rules(ctx context.Context, i instance) (placement.Rules, error) {
	if i.UUID == "" {
		dom, err := k.Local().Defined(i.Guest)
		if dom == nil {
			return placement.Rules{}, err
		}
		i.UUID = dom.UUID
	}
	if entry, isRegistered := k.Registry.Lookup(i.UUID); isRegistered { // this host may have missed a change
		tolerate.Log(ctx, "read a guest record again", k.Registry.Reread(ctx, entry.Volume.VG, i.UUID)) // Start refuses an unreadable one
	}
	return guestcheck.Rules(k.Registry, i.UUID, guestcheck.Members(ctx, k.Registry)), nil
}

// checkTogether refuses a named host if the guest could run with its keep-together group on another.
func (k start) checkTogether(ctx context.Context, a api.StartArgs, inForce placement.Rules) error {
	verdict := inForce.Judge(a.On)
	if !verdict.Separates() {
		return nil
	}
	survey := k.Placement().Survey(ctx, k.Peers, slices.Sorted(maps.Keys(verdict.Away)), placement.Guest{Name: a.Guest})
	for _, c := range survey {
		c.Fits[0] = c.Fits[0].Installing()
	}
	host := survey.Choose(0, inForce).Host
	if host == "" || survey.Host(host).Fits[0].Overcommits(0) {
		return nil
	}
	return refuse.Unsupported("cannot start guest %s on %s: %s; run %s",
		a.Guest, a.On, verdict.Separation(), api.Advise("virtlvm guest start %s --on %s", a.Guest, host))
}

const discardAdvice = "to boot it without its saved memory, add --discard-saved"

// checkResumable fails unless a saved guest can be started on the one host that has its image.
func checkResumable(a api.StartArgs, saved []string, w lookup.Answers) error {
	_, answered := w.On(saved[0])
	switch {
	case len(saved) > 1:
		return refuse.InUse("guest %s has managed-save images on %s; remove the outdated ones with %s or, %s",
			a.Guest, strings.Join(saved, " and "), api.Advise("virsh managedsave-remove"), discardAdvice)
	case !answered:
		return refuse.InUse("guest %s has a managed-save image on %s, which does not respond; wait for that host or, %s",
			a.Guest, saved[0], discardAdvice)
	case a.On != "" && a.On != saved[0]:
		return refuse.Unsupported("cannot start guest %s on %s: the guest has a managed-save image on %s; omit --on or, %s",
			a.Guest, a.On, saved[0], discardAdvice)
	}
	return nil
}

// narrow rules out the hosts on which the guest would lose state, and returns its UUID.
func (k start) narrow(
	ctx context.Context, a api.StartArgs, survey placement.Survey, w lookup.Answers, saved []string,
) (uuid string, err error) {
	stateful := false
	for _, c := range survey {
		fit := &c.Fits[0]
		uuid = cmp.Or(uuid, fit.UUID)
		if fit.UUID != "" && fit.UUID != uuid {
			return "", refuse.BadRequest("different guests are named %s on %s; select the host with --on",
				a.Guest, strings.Join(w.Defined(), " and "))
		}
		stateful = stateful || fit.Stateful
		if e, _ := k.Registry.Lookup(fit.UUID); e.Guest != nil && e.Guest.StateHost() != c.Host {
			*fit = fit.Installing()
		}
		if len(saved) == 1 && saved[0] != c.Host {
			fit.Problems = []string{"the guest has a managed-save image on " + saved[0]}
		}
	}
	isHostGiven := a.On != "" || len(saved) > 0
	hasOneCopy := len(w.Defined()) == 1 && w.Err() == nil
	if isHostGiven || hasOneCopy || k.Registry.Registered(uuid) {
		return uuid, nil
	}
	g, err := k.Lookup().Identify(ctx, lookup.Query{Name: a.Guest, UUID: uuid})
	switch {
	case err != nil:
		return "", err
	case g.Disputed():
		return "", g.CheckCertain()
	case k.Registry.States().HasHandover(uuid): // the start hook gets the newest state, or refuses the guest
	case stateful && (g.Origin == lookup.OriginDefinition || len(g.Unchecked()) > 0):
		return "", refuse.BadRequest("guest %s may have different NVRAM or TPM state on several hosts; "+
			"select the host on which it last ran with --on", a.Guest)
	}
	for _, c := range survey {
		if why := g.Stale(c.Host); why != "" {
			c.Fits[0].Problems = []string{why}
		}
	}
	return uuid, nil
}

func (k start) begin(ctx context.Context, r *startRun) error {
	p := r.Plan
	k.announce(ctx, p)
	if p.Discard {
		if err := k.Registry.DiscardSaved(ctx, p.UUID, p.Images); err != nil {
			return err
		}
	}
	if err := k.prepare(ctx, p); err != nil {
		return err
	}
	return k.launch(ctx, r.Command, p)
}

// prepare brings this host's definition up to date, and ends what a failed host has left unfinished.
func (k start) prepare(ctx context.Context, p startPlan) error {
	if err := k.Registry.Refresh(ctx, p.UUID); err != nil {
		return err
	}
	if _, err := recovery.Guest(ctx, k.Deps, p.UUID); err != nil {
		api.Warn(ctx, api.WarnOther, "", "%v", err)
	}
	return nil
}

func (k start) launch(ctx context.Context, c command.Command, p startPlan) error {
	step := job.Step{Argv: p.virsh("start"), Phase: "starting", RepeatOn: jobrun.SilentFork}
	return jobrun.Start(ctx, k.Jobs, p.jobOf(c), "start "+p.Guest, []job.Step{step})
}

func (k start) status(ctx context.Context, r *startRun) (command.Status, error) {
	status, _ := kind.JobStatus(ctx, k.Jobs, r.Plan.jobOf(r.Command))
	return status, nil
}

// cancel only prevents further attempts. libvirt completes a start even if virsh is stopped, so the command awaits the result of the
// attempt in progress.
func (k start) cancel(_ context.Context, r *startRun) error {
	_, err := k.Jobs.Revoke(r.Plan.jobOf(r.Command))
	return err
}

func (k start) finish(ctx context.Context, r *startRun) error {
	p := r.Plan
	k.withdraw(ctx, p) // libvirt's status file shows a guest that has started
	report, err := jobrun.Result(ctx, k.Jobs, p.jobOf(r.Command))
	if err != nil {
		return err
	}
	if !report.OK() {
		there, err := k.Ask(ctx, p.Host, p.query())
		if err != nil {
			return err
		}
		if !there.Running() {
			return k.repeatOrFail(ctx, r.Command, p, k.whyFailed(r.Command, p, report, r.Status.StartErr))
		}
	}

	rules.Warn(ctx, rules.Of(ctx, k.Deps, p.UUID, nil), p.Host) // another command may have placed a member meanwhile
	if len(p.Images) > 0 {
		r.Note("discarded its managed-save image on %s", strings.Join(p.Images, ", "))
	}
	if len(p.Hosts) > 1 {
		r.Note("considered %s", placement.Choice{Hosts: p.Hosts})
	}
	return kind.Done("guest %s was started on %s", p.Guest, p.Host)
}

func (k start) judge(ctx context.Context, r *startRun) error {
	p := r.Plan
	host := cmp.Or(p.Host, r.Executor)
	answers := k.Lookup().Locate(ctx, p.query())
	running := answers.Running()
	if slices.Contains(running, host) {
		return kind.Done("guest %s is running on %s", p.Guest, host)
	}
	if len(running) > 0 {
		return kind.Failed("guest %s is running on %s, not on %s", p.Guest, running[0], host)
	}
	if err := k.Lookup().CheckLocated(ctx, p.Guest, answers); err != nil {
		return err
	}
	return kind.Failed("guest %s is not running on any host", p.Guest)
}
