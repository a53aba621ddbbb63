package register

import (
	"context"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/membership"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/stopfirst"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// reset implements guest.reset-state, which discards the NVRAM or the TPM state of a guest. Finish does all the work.
//
// Steps:
//  1. Check again that the guest is shut off and not saved, and set a copy of the TPM state aside on this host.
//  2. If the guest is registered, delete the state from its record.
//  3. Delete the state on this host, and then on each other host that has answered. The rest cause warnings.
//
// Commit point: step 2 for a registered guest, because every host follows the record before it starts the guest. For any
// other guest there is none: the hosts are reset one at a time.
//
// After a crash: some hosts may still have the state. A restarted daemon repeats all steps. While the executor is
// unavailable, the origin reports a failure, and the administrator repeats the command. A restarted host reports the same
// and deletes nothing, because the guest may have new state by then.
type reset struct{ membership.Base }

func (k reset) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.ResetStateArgs, membership.Plan]{
		Place:   k.place,
		Plan:    k.plan,
		Explain: k.explain,
		Action:  func(plan membership.Plan) string { return "reset the state of " + plan.Guest },
		Work:    kind.Direct(k.finish),
		Judge:   k.judge,
	})
}

func (k reset) place(ctx context.Context, args api.ResetStateArgs) (string, error) {
	return k.Lookup().Place(ctx, args.Guest)
}

func (k reset) plan(ctx context.Context, args api.ResetStateArgs) (command.Plan, error) {
	if !args.NVRAM && !args.TPM {
		return command.Plan{}, refuse.BadRequest("select the state of guest %s to reset with --nvram, --tpm or both", args.Guest)
	}
	if entry, err := k.FindRegistered(ctx, args.Guest); err == nil {
		if entry.Err != nil {
			return command.Plan{}, entry.Err
		}
		if err := k.Registry.Refresh(ctx, entry.UUID); err != nil {
			return command.Plan{}, err
		}
	}
	dom, _, err := k.Local().Find(args.Guest)
	if err != nil {
		return command.Plan{}, err
	}

	refuse := func(err error) error {
		return api.Errorf(api.KindOf(err), "cannot reset the state of %s: %v", dom.Name, err)
	}
	plan := membership.Plan{Guest: dom.Name, UUID: dom.UUID}
	mustStop, err := k.requireStop(ctx, plan)
	if err != nil {
		return command.Plan{}, refuse(err)
	}
	plan.State, err = k.selectedState(dom, args)
	if err != nil {
		return command.Plan{}, refuse(err)
	}
	planned := plan.CommandPlan()
	planned.Stop.Guest = mustStop
	return planned, nil
}

// requireStop is checkStopped for a plan. For a preview, it returns the name of a running guest instead.
func (k reset) requireStop(ctx context.Context, plan membership.Plan) (mustStop string, _ error) {
	guest, err := k.identify(ctx, plan)
	if err != nil {
		return "", err
	}
	if stopfirst.Applies(ctx, guest) {
		return guest.Name, nil
	}
	return "", k.checkStopped(ctx, plan, guest)
}

func (k reset) identify(ctx context.Context, plan membership.Plan) (lookup.Guest, error) {
	return k.Lookup().Identify(ctx, lookup.Query{Name: plan.Guest, UUID: plan.UUID})
}

// selectedState returns the names of the state to reset. It refuses state that the guest does not keep in files.
func (k reset) selectedState(dom *domain.Domain, args api.ResetStateArgs) ([]string, error) {
	document, err := k.Local().Document(dom.Name)
	if err != nil {
		return nil, err
	}
	outline, _ := domain.ReadOutline(document) //nolint:errcheck // it has been parsed before
	if args.NVRAM && !outline.UEFI {
		return nil, refuse.BadRequest("it does not use UEFI; omit --nvram")
	}

	selected := map[string]bool{gueststate.TPM: args.TPM, gueststate.NVRAM: args.NVRAM, "varstore": args.NVRAM}
	var names []string
	for _, location := range gueststate.Locations(dom, k.Resolver) {
		if selected[location.Name] {
			names = append(names, location.Name)
		}
	}

	if args.TPM && !slices.Contains(names, gueststate.TPM) {
		return nil, refuse.BadRequest("it has no emulated TPM that keeps its state in files; omit --tpm")
	}
	if args.NVRAM && !slices.Contains(names, gueststate.NVRAM) {
		return nil, refuse.Unsupported("its NVRAM is not in a file; use %s", api.Advise("virsh start --reset-nvram"))
	}
	return names, nil
}

// checkStopped fails unless the guest is shut off and not saved.
func (k reset) checkStopped(ctx context.Context, plan membership.Plan, guest lookup.Guest) error {
	if guest.Running() {
		return refuse.InUse("it is running on %s; stop it with %s",
			guest.Host, api.Advise("virtlvm guest stop %s", plan.Guest))
	}
	if guest.SavedOn != "" {
		return refuse.InUse("it has a managed-save image on %s; start it with %s, with or without --discard-saved, "+
			"and stop it first", guest.SavedOn, api.Advise("virtlvm guest start %s", plan.Guest))
	}

	if silence := guest.Hosts.Err(); silence != nil {
		return k.checkStoppedByLock(ctx, plan, silence)
	}
	return nil
}

// checkStoppedByLock uses the lock of a disk to show that the guest does not run on a host that has not answered. silence
// is the error that names such hosts.
func (k reset) checkStoppedByLock(ctx context.Context, plan membership.Plan, silence error) error {
	dom, _, err := k.Local().Find(plan.Guest)
	if err != nil {
		return err
	}
	disks, err := k.ExclusiveDisks(ctx, dom)
	tolerate.Log(ctx, "find the disks of a guest", err) // without any, it is unknown whether the guest runs
	if len(disks) == 0 {
		return refuse.Undetermined("cannot determine whether it is running: %s; see %s",
			api.OneLine(silence.Error()), api.Advise("virtlvm host list"))
	}
	return checkLockable(ctx, k.Deps, plan.UUID, disks[0])
}

func (k reset) finish(ctx context.Context, r *membership.Run) error {
	notReached, note, err := k.apply(ctx, r.Key, r.Plan)
	if err != nil {
		return r.Fail(ctx, err)
	}
	r.Note("%s", note)
	r.SetResult(api.ResetStateResult{Guest: r.Plan.Guest, UUID: r.Plan.UUID, NotReached: notReached})
	return kind.Done("the %s state of guest %s was reset", strings.Join(r.Plan.State, " and "), r.Plan.Guest)
}

// apply resets the state, and returns the hosts on which it could not. It warns of them even if the reset fails. The note
// says where the TPM state is kept, which may be the only key to the guest's disks.
func (k reset) apply(ctx context.Context, key string, plan membership.Plan) (notReached []string, note string, err error) {
	guest, err := k.identify(ctx, plan)
	if err != nil {
		return nil, "", err
	}
	if err := k.checkStopped(ctx, plan, guest); err != nil {
		return nil, "", err
	}
	if slices.Contains(plan.State, gueststate.TPM) {
		states := k.Registry.States()
		tolerate.Log(ctx, "fetch the newest state of a guest", states.Fetch(ctx, plan.Guest)) // a host that is missed sets its own aside
		note, err = states.KeepTPM(plan.UUID, plan.Guest, key, gueststate.Item{})
		if err != nil {
			return nil, "", err
		}
	}

	reasons := unreachedHosts(guest.Hosts)
	failed, resetErr := k.Registry.ResetState(ctx, plan.UUID, plan.State, guest.Hosts.Answered)
	maps.Copy(reasons, failed)

	consequence := "if the guest is defined there, run the command again before you start it there"
	if k.Registry.Registered(plan.UUID) {
		consequence = "it follows the record before it starts the guest"
	}
	notReached = slices.Sorted(maps.Keys(reasons))
	for _, host := range notReached {
		api.Warn(ctx, api.WarnNotUpdated, host, "%s was not reset (%s): %s", host, reasons[host], consequence)
	}
	return notReached, note, resetErr
}

// unreachedHosts returns, for each host that has not answered, the reason.
func unreachedHosts(hosts lookup.Hosts) map[string]string {
	reasons := map[string]string{}
	for host, err := range hosts.Silent {
		reasons[host] = api.OneLine(err.Error())
	}
	for _, host := range hosts.Down {
		reasons[host] = "it is down"
	}
	return reasons
}

// judge always finds a failure, because missing state does not show which hosts were reached.
func (reset) judge(_ context.Context, r *membership.Run) error {
	return kind.Failed("%s became unavailable, and may not have reset the state on every host; "+
		"run the command again while the guest is stopped", r.Executor)
}
