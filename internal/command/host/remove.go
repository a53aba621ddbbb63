package host

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/peer/hosts"
	"virtlvm/internal/san/lease"
)

// callForget takes the api.HostRemoveArgs of a host whose VGs have been tagged.
var callForget = api.PeerCall[api.HostRemoveArgs, api.None]{Path: "/v1/peer/host/forget"}

// remove implements host.remove. Its work observes first and can be repeated. The VG tags
// come first, so that no host leaves new notices behind the clean-up.
type remove struct{ locate.Locator }

// removePlan is stored as the arguments.
type removePlan struct {
	api.HostRemoveArgs
	soleSecrets []soleSecret
}

type removeRun = kind.Run[removePlan]

func (k remove) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.HostRemoveArgs, removePlan]{
		Plan:    k.plan,
		Explain: k.explain,
		Work:    kind.Direct(k.finish),
		Judge:   k.judge,
		Result: func(_ context.Context, r *removeRun) any {
			return api.HostResult{Host: r.Plan.Host, Guests: []api.MigratedGuest{}}
		},
	})
}

func (k remove) plan(ctx context.Context, a api.HostRemoveArgs) (command.Plan, error) {
	if err := api.CheckHostName(a.Host); err != nil {
		return command.Plan{}, refuse.BadRequest("%v", err)
	}
	refuse := func(err error) (command.Plan, error) {
		return command.Plan{}, api.Errorf(api.KindOf(err), "cannot remove host %s: %v", a.Host, err)
	}
	vgs, err := k.lockspacesOf(ctx, a.Host)
	if err != nil {
		return refuse(err)
	}
	if err := k.checkSilent(ctx, a.Host); err != nil {
		return refuse(err)
	}
	restricted, err := k.restricted(ctx, a.Host)
	if err != nil {
		return refuse(err)
	}
	soleSecrets, err := k.checkSecrets(ctx, a)
	if err != nil {
		return refuse(err)
	}

	notes := []string{fmt.Sprintf("%s is marked as removed in %s, and the other hosts delete its peer keys",
		a.Host, strings.Join(slices.Sorted(maps.Keys(vgs)), ", "))}
	for _, e := range restricted {
		hosts := without(e.Rules().Hosts, a.Host)
		notes = append(notes, fmt.Sprintf("guest %s may then run on %s", e.Name, strings.Join(hosts, ", ")))
		if len(hosts) == 1 {
			api.Warn(ctx, api.WarnProtection, "", "guest %s may run only on %s, and stays down if that host fails; see %s",
				e.Name, hosts[0], api.Advise("virtlvm guest set %s --hosts LIST", e.Name))
		}
	}
	k.warnStranded(ctx, a.Host)
	k.warnSoleGuests(ctx, a.Host)
	target := command.GuestTarget("removal of "+a.Host, a.Host)
	return command.Plan{Targets: []command.Target{target}, Record: removePlan{a, soleSecrets}, Notes: notes, Once: true}, nil
}

func without(hosts []string, host string) []string {
	return slices.DeleteFunc(slices.Clone(hosts), func(h string) bool { return h == host })
}

// lockspacesOf returns the entries of a host by VG. It fails unless the host is dead in all of them.
func (k remove) lockspacesOf(ctx context.Context, host string) (map[string]lease.Host, error) {
	all, err := k.SharedVGs().CurrentHosts(ctx)
	switch {
	case host == k.Host:
		return nil, refuse.InUse("it is this host; drain it, power it off, and run the command on another host")
	case err != nil:
		return nil, api.NewError(api.KindLocking, "it cannot be determined whether it is down: "+api.OneLine(err.Error()))
	case all[host] == nil:
		return nil, api.Errorf(api.KindNotFound,
			"it is in no lockspace; see %s, or delete it from virtlvm.toml if only that names it", api.Advise("virtlvm host list"))
	}
	for _, vg := range slices.Sorted(maps.Keys(all[host])) {
		if h := all[host][vg]; h.State != model.HostDead {
			return nil, refuse.InUse("its state in the lockspace of %s is %s; "+
				"drain it, power it off, and wait until %s shows it as dead", vg, h.State, api.Advise("virtlvm host list"))
		}
	}
	return all[host], nil
}

// checkSilent refuses a host that has only lost the storage.
func (k remove) checkSilent(ctx context.Context, host string) error {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	err := api.CallHello.Send(ctx, k.Peers, host, api.None{})
	if err == nil || api.Answered(err) {
		return refuse.InUse("it has left the lockspaces, but its daemon still responds; power it off first")
	}
	return nil
}

// restricted returns the guests whose allowed hosts include a host. It fails if there is no other, because an empty
// list would allow all.
func (k remove) restricted(ctx context.Context, host string) (guests []registration.Entry, _ error) {
	k.Registry.Rescan(ctx)
	for _, e := range k.Registry.Entries() {
		hosts := e.Rules().Hosts
		switch {
		case e.Err != nil:
			api.Warn(ctx, api.WarnNotChecked, "", "the allowed hosts of guest %s cannot be determined: %v", cmp.Or(e.Name, e.UUID), e.Err)
		case !slices.Contains(hosts, host):
		case len(hosts) == 1:
			return nil, refuse.InUse("it is the only allowed host of guest %s; run %s first",
				e.Name, api.Advise("virtlvm guest set %s --hosts LIST", e.Name))
		default:
			guests = append(guests, e)
		}
	}
	return guests, checkSatisfiable(k.Registry.Entries(), guests, host)
}

// checkSatisfiable refuses to take a host off the lists of the restricted guests if their groups need it.
func checkSatisfiable(all, restricted []registration.Entry, host string) error {
	var members []placement.Member
	for _, e := range all {
		member := placement.MemberOf(e)
		member.Hosts = without(member.Hosts, host)
		members = append(members, member)
	}
	layout := placement.NewLayout(members...)

	for _, e := range restricted {
		after := placement.Rules{Member: placement.MemberOf(e), Layout: layout}
		after.Hosts = without(after.Hosts, host)
		why := after.Contradiction()
		if why == "" && e.Guest.HA == nil { // an automatic restart may break a keep-apart group
			why = after.Confinement()
		}
		if why != "" {
			return refuse.InUse("guest %s needs it, because %s; run %s first",
				e.Name, why, api.Advise("virtlvm guest set %s --hosts LIST", e.Name))
		}
	}
	return nil
}

// warnStranded names the guests of which only a host has the newest state. They stay blocked until that is given up.
func (k remove) warnStranded(ctx context.Context, host string) {
	for _, e := range k.Registry.Entries() {
		if e.Guest != nil && e.Guest.Run.SavedOn() == host {
			api.Warn(ctx, api.WarnState, host, "guest %s has a managed-save image on %s; to boot it instead, run %s",
				e.Name, host, api.Advise("virtlvm guest start %s --discard-saved", e.Name))
		}
		if e.Volume.HasTag(model.TagEdited + host) {
			api.Warn(ctx, api.WarnState, host, "guest %s has an edit that only %s has; to give it up, run %s",
				e.Name, host, api.Advise("virtlvm guest resolve %s --keep stored", e.Name))
		}
	}
}

func (k remove) finish(ctx context.Context, r *removeRun) error {
	err := k.expel(ctx, r)
	if r.Retries(ctx, err) {
		return err
	}
	if err != nil {
		return kind.Failed("cannot remove host %s: %v; correct that, and repeat the command", r.Plan.Host, command.OneLine(api.Textf("%v", err)))
	}
	return kind.DoneWith(api.Textf("removed host %s", r.Plan.Host), api.Textf("revoke its access to the LUNs, and root's own SSH key"))
}

// expel marks the host as removed, and deletes what refers to it.
func (k remove) expel(ctx context.Context, r *removeRun) error {
	if err := k.tag(ctx, r.Plan.Host); err != nil {
		return err
	}
	k.tellAll(ctx, r.Plan.HostRemoveArgs)
	if err := k.Registry.DropNotices(ctx, r.Plan.Host); err != nil {
		return err
	}
	return k.disallow(ctx, r.Command, r.Plan.Host)
}

// untagged returns the tags that the VGs still need, by VG.
func (k remove) untagged(ctx context.Context, host string) (map[string]string, error) {
	entries, err := k.lockspacesOf(ctx, host)
	groups, unread := k.Engine.Groups(ctx)
	missing := map[string]string{}
	for _, g := range groups {
		h, listed := entries[g.Name]
		if listed && !slices.Contains(g.Tags, model.RemovalTag(host, h.Gen)) {
			missing[g.Name] = model.RemovalTag(host, h.Gen)
		}
	}
	return missing, cmp.Or(err, unread)
}

func (k remove) tag(ctx context.Context, host string) error {
	defer view.Refresh(ctx)
	missing, err := k.untagged(ctx, host)
	if err != nil {
		return err
	}
	for _, vg := range slices.Sorted(maps.Keys(missing)) {
		if err := k.SharedVGs().ChangeStorage(ctx, "vgchange", "--addtag", missing[vg], vg); err != nil {
			return err
		}
	}
	return nil
}

// tellAll has the live hosts forget the removed one.
func (k remove) tellAll(ctx context.Context, p api.HostRemoveArgs) {
	_, missing := hosts.Ask(ctx, hosts.All(ctx, k.Engine, k.Host), k.Peers, callForget, k.answerForget, p)
	for _, m := range missing {
		switch {
		case m.Host == p.Host:
		case m.Reason == hosts.Down:
			api.Warn(ctx, api.WarnNotUpdated, m.Host,
				"%s is down and keeps the keys of %s; repeat the command when it is back", m.Host, p.Host)
		default:
			api.Warn(ctx, api.WarnNotUpdated, m.Host, "on %s: %s; then repeat the command", m.Host, api.OneLine(m.Err.Error()))
		}
	}
}

// answerForget answers callForget. It trusts the shared storage, not the caller, and reports the VGs that the caller lacks.
func (k remove) answerForget(ctx context.Context, _ string, q api.HostRemoveArgs) (none struct{}, _ error) {
	missing, unverified := k.untagged(ctx, q.Host)
	if k.Engine.Removed(q.Host) {
		if err := k.ForgetPeer(ctx, q.Host); err != nil {
			return none, err
		}
	}
	if len(missing) > 0 {
		return none, refuse.InUse("%s is still a member of %s; run %s",
			q.Host, strings.Join(slices.Sorted(maps.Keys(missing)), ", "), api.AdviseOn(k.Host, "virtlvm host remove %s", q.Host))
	}
	if inventory.IsGone(unverified) {
		return none, nil // this host shares no VG with it
	}
	return none, unverified
}

// disallow takes a host off the guests' lists. Only the host that runs a guest can change its record.
func (k remove) disallow(ctx context.Context, c command.Command, host string) error {
	guests, err := k.restricted(ctx, host)
	if err != nil {
		return err
	}
	for _, e := range guests {
		request := command.NewRequest(api.KindGuestSet, "", api.GuestSetArgs{Guest: e.Name, RuleChange: api.RuleChange{RemoveHost: host}})
		child, err := k.Commands().Children(c).SubmitAndWait(ctx, c, c.Key+"-"+e.UUID, request)
		switch {
		case err != nil:
			return err
		case child.Status == command.ChildRunning:
			return refuse.Undetermined("command %d is still changing the allowed hosts of guest %s", child.ID, e.Name)
		case child.Status != command.ChildDone:
			return command.ErrorOf(child.Text())
		}
	}
	return nil
}

// judge always asks for a repetition, because the keys on the other hosts leave no evidence.
func (remove) judge(_ context.Context, r *removeRun) error {
	return kind.Failed("%s became unavailable during the removal of a host; repeat the command", r.Executor)
}
