package ha

import (
	"context"
	"reflect"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/cluster/failoverstate"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/membership"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/rules"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/peer/hosts"
)

const (
	defaultRestarts = 5
	maxRestarts     = 100
	maxDelay        = 3600 // seconds
)

// enable implements ha.enable.
//
// Steps:
//  1. Plan computes the new policy, and checks that other hosts can restart the guest.
//  2. Finish applies the arguments to the policy that the record has under its lock, and clears the restart attempts. The other
//     hosts are told.
//
// Commit point: the write of the record.
//
// After a crash: the record has either the old policy or the new one. A restarted daemon repeats Finish. A restarted host
// only judges the command by the policy in the record, as the origin does while the executor is unavailable.
type enable struct{ membership.Base }

func (k enable) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.HAArgs, membership.Plan]{
		Brief:    true,
		Place:    k.place,
		Plan:     k.plan,
		Explain:  k.explain,
		Action:   func(plan membership.Plan) string { return "enable automatic restart of " + plan.Guest },
		Work:     kind.Direct(k.finish),
		Judge:    k.judge,
		Evidence: membership.Evidence[api.HAArgs],
		Result:   membership.Result,
	})
}

func (k enable) place(ctx context.Context, args api.HAArgs) (string, error) {
	return k.RecordHolder(ctx, args.Guest), nil
}

func (k enable) plan(ctx context.Context, args api.HAArgs) (command.Plan, error) {
	entry, err := k.FindReadable(ctx, args.Guest)
	if err != nil {
		// Do not advise a registration that would be refused.
		if obstacle := k.registrationObstacle(ctx, args.Guest); obstacle != nil {
			return command.Plan{}, refuse.Unsupported("cannot enable automatic restart of %s: %v", args.Guest, obstacle)
		}
		return command.Plan{}, err
	}

	plan := membership.PlanFor(entry)
	plan.Policy, err = k.checkedPolicy(ctx, args, entry)
	if err != nil {
		return command.Plan{}, api.Errorf(api.KindOf(err), "cannot enable automatic restart of %s: %v", entry.Name, err)
	}

	edit := func(guest *registration.Guest) {
		guest.SetPolicy(plan.Policy)
		guest.Run.Attempts = nil
	}
	if entry.Guest.Run.Open { // the policy of a stopped guest changes no forecast
		k.Restarts().WarnOfUnprotected(ctx, ha.Change{Edited: plan.UUID, Edit: edit})
	}
	return plan.CommandPlan(), nil
}

// registrationObstacle returns why the disks of a guest on this host rule out its registration. It returns nil if they
// are not known to.
func (k enable) registrationObstacle(ctx context.Context, guest string) error {
	dom, _, err := k.Local().Find(guest)
	if err != nil {
		return nil //nolint:nilerr // without a definition, nothing is known about the disks
	}
	if _, err := k.ExclusiveDisks(ctx, dom); api.KindOf(err) == api.KindUnsupported {
		return err
	}
	return nil
}

// checkedPolicy returns the new policy of a guest, or why the guest could not be restarted under it.
func (k enable) checkedPolicy(ctx context.Context, args api.HAArgs, entry registration.Entry) (*registration.Policy, error) {
	policy := updatedPolicy(entry.Guest, args)
	if err := checkLimits(policy); err != nil {
		return nil, err
	}
	if _, err := rules.Check(ctx, k.Deps, entry, ruleChange(args)); err != nil {
		return nil, err
	}

	if err := k.checkDisks(ctx, entry); err != nil {
		return nil, err
	}
	if err := k.checkState(ctx, entry, policy); err != nil {
		return nil, err
	}
	if err := k.checkHostWatchdogs(ctx, entry, policy); err != nil {
		return nil, err
	}
	return policy, nil
}

func ruleChange(args api.HAArgs) api.RuleChange {
	return api.RuleChange{Hosts: args.Hosts, Apart: args.Apart}
}

func rulesOf(policy *registration.Policy) api.PlacementRules {
	return api.PlacementRules{Hosts: policy.Hosts, Apart: policy.Apart}
}

// updatedPolicy applies the arguments to a copy of a guest's policy, or to the default policy, with the guest's placement rules.
func updatedPolicy(guest *registration.Guest, args api.HAArgs) *registration.Policy {
	policy := registration.Policy{MaxRestarts: defaultRestarts}
	if guest.HA != nil {
		policy = *guest.HA
	}

	changed := guest.Rules().Changed(ruleChange(args))
	policy.Hosts = changed.Hosts
	policy.Apart = changed.Apart
	if args.Priority != nil {
		policy.Priority = *args.Priority
	}
	if args.MaxRestarts != nil {
		policy.MaxRestarts = *args.MaxRestarts
	}
	if args.Delay != nil {
		policy.Delay = *args.Delay
	}
	return &policy
}

func checkLimits(policy *registration.Policy) error {
	switch {
	case policy.MaxRestarts < 1 || policy.MaxRestarts > maxRestarts:
		return refuse.BadRequest("invalid number of restarts %d; specify 1 to %d", policy.MaxRestarts, maxRestarts)
	case policy.Delay < 0 || policy.Delay > maxDelay:
		return refuse.BadRequest("invalid delay of %d seconds; specify at most one hour", policy.Delay)
	}
	return nil
}

// checkDisks refuses a guest that no lock protects, or whose data would stay behind on a failed host.
func (k enable) checkDisks(ctx context.Context, entry registration.Entry) error {
	dom, err := domain.Parse([]byte(entry.Guest.Definition.XML))
	if err != nil {
		return err
	}
	disks, err := k.ExclusiveDisks(ctx, dom)
	if err != nil {
		return err
	}
	if len(disks) == 0 {
		return refuse.Unsupported("it has no exclusively locked volume; see %s",
			api.Advise("virtlvm guest move %s --disk TARGET --to-vg VG", entry.Name))
	}
	if local := k.Registry.LocalDisk(dom); local != "" {
		return refuse.Unsupported("%s, which other hosts cannot access; move it with %s, or detach it",
			local, api.Advise("virtlvm guest move %s --disk TARGET --to-vg VG", entry.Name))
	}
	return nil
}

// checkState refuses a guest whose NVRAM or TPM state an allowed host could not install.
func (k enable) checkState(ctx context.Context, entry registration.Entry, policy *registration.Policy) error {
	live, err := k.Engine.LiveHosts(ctx, entry.Volume.VG)
	tolerate.Warn(ctx, "check that all hosts can install the guest's state", err)
	allowed := slices.DeleteFunc(live, func(host string) bool { return !rulesOf(policy).Allows(host) })

	guest := placement.Guest{Name: entry.Name, Definition: []byte(entry.Guest.Definition.XML)}
	var problems hosts.Problems
	for _, candidate := range k.Placement().Survey(ctx, k.Peers, allowed, guest) {
		problems.Add(candidate.Host, candidate.Fits[0].StateProblems...)
	}
	if problems.Any() {
		return refuse.Unsupported("%s", problems.Describe("%s could not install its state: %s"))
	}
	return nil
}

// checkHostWatchdogs requires a watchdog on the guest's host and on those that may restart it.
func (k enable) checkHostWatchdogs(ctx context.Context, entry registration.Entry, policy *registration.Policy) error {
	run := entry.Guest.Run
	return k.Restarts().CheckWatchdogs(ctx, entry.Volume.VG, func(host string) bool {
		runsThere := run.Open && run.Host.Name == host
		return rulesOf(policy).Allows(host) || runsThere
	})
}

// argsOf returns the request. The plan has only the resulting policy, and so does not say which of its parts are to change.
func argsOf(r *membership.Run) (api.HAArgs, error) {
	var args api.HAArgs
	err := kind.DecodeArgs(r.Args, &args)
	return args, err
}

func (k enable) finish(ctx context.Context, r *membership.Run) error {
	args, err := argsOf(r)
	if err != nil {
		return err
	}

	before := k.exposureOf(ctx, r)
	err = changeRegistration(ctx, k.Deps, r.Plan.UUID, func(guest *registration.Guest) error {
		// A guest that has failed is restarted, because its alarm ends. Any other one that is shut off stays so.
		isShutOff := !guest.Run.Open && !guest.Run.HasFailed()
		if guest.HA == nil && isShutOff {
			guest.Run.Wanted = false
		}
		guest.SetPolicy(updatedPolicy(guest, args))
		guest.Run.Attempts = nil
		return nil
	})
	if err != nil {
		return r.Fail(ctx, err)
	}
	before.note(r)
	return kind.Done("automatic restart is enabled for guest %s", r.Plan.Guest)
}

// changeRegistration waits briefly for another command that has the guest's record.
func changeRegistration(ctx context.Context, d deps.Deps, uuid string, change func(*registration.Guest) error) error {
	return wait.Briefly(ctx, "the record of the guest", func() (obstacle string, err error) {
		err = d.Registry.Change(ctx, uuid, change)
		return d.Records().Obstacle(ctx, uuid, err), err
	})
}

// exposure is what becomes of a guest that does not run, and the outages against which the policy alone does not help.
type exposure struct {
	hasFailed            bool
	staysShutOff         bool
	lacksNetworkFailover bool
	lacksPanicDevice     bool
}

// exposureOf must precede the change of the policy.
func (k enable) exposureOf(ctx context.Context, r *membership.Run) exposure {
	entry, _ := k.Registry.Lookup(r.Plan.UUID)
	if entry.Guest == nil {
		return exposure{}
	}
	run := entry.Guest.Run
	isAwaited := entry.Guest.HA != nil && run.Wanted
	board, boardErr := failoverstate.Read(ctx, k.Records())
	dom, domErr := domain.Parse([]byte(entry.Guest.Definition.XML))
	return exposure{
		hasFailed:            run.HasFailed(),
		staysShutOff:         !run.Open && !isAwaited && !r.IsChild(), // a parent may start the guest next
		lacksNetworkFailover: boardErr == nil && !board.Network,
		lacksPanicDevice:     domErr == nil && !dom.Panic.Device,
	}
}

func (e exposure) note(r *membership.Run) {
	if e.hasFailed {
		r.Note("it has failed, so it is restarted now")
	} else if e.staysShutOff {
		r.Note("it is shut off, and stays so until you run %s", api.Advise("virtlvm guest start %s", r.Plan.Guest))
	}
	if e.lacksNetworkFailover {
		r.Note("to move it when its host loses the network, run %s", api.Advise("virtlvm ha set --network-failover on"))
	}
	if e.lacksPanicDevice {
		r.Note("to restart it after a kernel panic, run %s", api.Advise("virtlvm guest set %s --panic-device", r.Plan.Guest))
	}
}

func (k enable) judge(ctx context.Context, r *membership.Run) error {
	args, err := argsOf(r)
	if err != nil {
		return err
	}
	return k.JudgeByRecord(ctx, r, func(entry registration.Entry) bool {
		return entry.Guest != nil && reflect.DeepEqual(entry.Guest.HA, updatedPolicy(entry.Guest, args))
	})
}
