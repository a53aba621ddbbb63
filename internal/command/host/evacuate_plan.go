package host

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/rules"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/libvirt/domain"
)

const longestEvacuationTimeout = 1800 // seconds

type evacuatePlan struct {
	Host    string    `json:"host"`
	Timeout int64     `json:"timeout"` // seconds
	Guests  []evacuee `json:"guests"`
}

// evacuee is a registered guest of the host. Without a destination, it keeps running.
type evacuee struct {
	api.PlannedGuest
	UUID   string `json:"uuid"`
	Serial uint64 `json:"serial"` // of its run

	fit placement.Fit // on its destination, while the plan is made
}

// plan learns the host's guests from their records.
func (k evacuate) plan(ctx context.Context, a api.EvacuateHostArgs) (command.Plan, error) {
	if a.Timeout < 0 || a.Timeout > longestEvacuationTimeout {
		return command.Plan{}, refuse.BadRequest("invalid shutdown timeout of %d seconds; specify at most 30 minutes", a.Timeout)
	}
	live := k.LiveHosts(ctx)
	if err := live.Check(a.Host); err != nil {
		return command.Plan{}, err
	}
	if _, err := k.SharedVGs().OpenVGs(ctx); err != nil {
		return command.Plan{}, err
	}
	k.Registry.Rescan(ctx)
	entries := slices.DeleteFunc(k.Registry.Entries(), func(e registration.Entry) bool {
		return e.Guest == nil || !e.Guest.Run.Open || e.Guest.Run.Host.Name != a.Host
	})
	slices.SortStableFunc(entries, func(x, y registration.Entry) int { return cmp.Compare(y.Policy().Priority, x.Policy().Priority) })
	isReachable := a.Host == k.Host || api.CallHello.Send(ctx, k.Peers, a.Host, api.None{}) == nil
	if isReachable {
		warnOfNeedlessRestart(ctx, a.Host, k.mobileGuests(ctx, a.Host, entries), len(entries))
	}
	others := without(live.Names, a.Host)
	p := evacuatePlan{a.Host, cmp.Or(a.Timeout, api.DefaultEvacuationTimeout), k.destinations(ctx, entries, others)}
	plan := command.Plan{Targets: []command.Target{command.GuestTarget("host "+a.Host, a.Host)}, Record: p, Backend: true, Once: true}
	for _, g := range p.Guests {
		plan.Guests = append(plan.Guests, g.PlannedGuest)
	}
	if isReachable && !command.IsSubmitted(ctx) {
		plan.Guests = append(plan.Guests, k.unregisteredGuests(ctx, a.Host)...)
	}
	k.warnOfMoves(ctx, p)
	return plan, nil
}

// unregisteredGuests returns the rows of the guests that keep running on a host, because no record lets another one start them.
func (k evacuate) unregisteredGuests(ctx context.Context, host string) (rows []api.PlannedGuest) {
	copies, err := k.Lookup().Ask(ctx, host, lookup.Query{Brief: true})
	tolerate.Warn(ctx, "list the unregistered guests of "+host, err)
	for _, c := range copies {
		if c.Running() && !c.Registered {
			rows = append(rows, api.PlannedGuest{Guest: c.Name, From: host, Reason: "it is not registered, so it keeps running there"})
		}
	}
	return rows
}

// mobileGuests names the guests that their host could migrate now. It cannot while an import copies their disks, for example.
func (k evacuate) mobileGuests(ctx context.Context, host string, entries []registration.Entry) (names []string) {
	isMobile := make([]bool, len(entries))
	env.Do(env.Few, len(entries), func(i int) {
		_, obstacle := k.Examine(ctx, host, entries[i].Name)
		isMobile[i] = obstacle == nil
	})
	for i, e := range entries {
		if isMobile[i] {
			names = append(names, e.Name)
		}
	}
	return names
}

// warnOfNeedlessRestart says that a reachable host could migrate the mobile ones among a number of guests.
func warnOfNeedlessRestart(ctx context.Context, host string, mobile []string, guests int) {
	if len(mobile) == guests {
		api.Warn(ctx, api.WarnOther, host, "%s is reachable, so without --restart its guests would migrate instead of rebooting", host)
		return
	}
	if len(mobile) > 0 {
		api.Warn(ctx, api.WarnOther, host, "%s is reachable, so without --restart these guests would migrate instead of rebooting: %s",
			host, strings.Join(mobile, ", "))
	}
}

// warnOfMoves names the HA guests that a plan leaves unprotected. A preview also names the guests that overcommit a host, which their
// starts do for the result.
func (k evacuate) warnOfMoves(ctx context.Context, p evacuatePlan) {
	type pool struct {
		host string
		placement.Pool
	}
	promised := map[pool]int64{}
	change := ha.Change{Drained: p.Host}
	for _, g := range p.Guests {
		if g.To == "" {
			continue
		}
		change.Moves = append(change.Moves, ha.Move{Resident: g.fit.Resident(), From: p.Host, To: g.To})
		memory := pool{g.To, g.fit.Pool()}
		g.fit.Assigned += promised[memory]
		promised[memory] += g.fit.Memory
		if !command.IsSubmitted(ctx) {
			g.fit.WarnOfOvercommit(ctx, g.Guest, g.To)
		}
	}
	k.Restarts().WarnOfUnprotected(ctx, change)
}

// destinations chooses a host for each guest, so that none is stopped that no other host could start.
func (k evacuate) destinations(ctx context.Context, entries []registration.Entry, hosts []string) (all []evacuee) {
	var asked []placement.Guest
	for _, e := range entries {
		proved := placement.Registered(e)
		proved.Prove = true
		asked = append(asked, proved)
	}
	survey := k.Placement().Survey(ctx, k.Peers, hosts, asked...)
	layout := guestcheck.Members(ctx, k.Registry)
	watchdogs := map[string]map[string]error{}
	var requests []placement.Request
	for i, e := range entries {
		vg := e.Volume.VG
		if e.Guest.HA != nil && watchdogs[vg] == nil {
			watchdogs[vg] = k.Registry.Watchdogs(ctx, vg)
		}
		for _, c := range survey {
			c.Fits[i] = c.Fits[i].Installing()
			if err := watchdogs[vg][c.Host]; err != nil && e.Guest.HA != nil {
				c.Fits[i].Problems = []string{err.Error()}
			}
		}
		g := evacuee{Guest: e.Name, From: e.Guest.Run.Host.Name, Reason: k.obstacle(e), UUID: e.UUID, Serial: e.Guest.Run.Serial}
		if g.Reason == "" {
			request := placement.Request{Index: i, Rules: guestcheck.Rules(k.Registry, e.UUID, layout)}
			request.Preferred = command.ShownHost(ctx, e.Name)
			requests = append(requests, request)
		}
		all = append(all, g)
	}
	for i, choice := range survey.ChooseAll(requests) {
		g := &all[requests[i].Index]
		g.To = choice.Host
		g.Hosts = choice.Hosts
		g.Reason = choice.Reason()
		if c := survey.Host(g.To); c != nil {
			g.fit = c.Fits[requests[i].Index]
		}
		rules.WarnOfSplit(ctx, requests[i].Rules)
	}
	return all
}

// obstacle returns why a guest could start on no other host, or "".
func (k evacuate) obstacle(e registration.Entry) string {
	dom, err := domain.Parse([]byte(e.Guest.Definition.XML))
	if err := cmp.Or(e.Err, err); err != nil {
		return api.OneLine(err.Error())
	}
	if e.Guest.HA == nil && len(e.Guest.Conflicts) > 0 {
		return "its definition has conflicting edits"
	}
	return k.Registry.LocalDisk(dom)
}
