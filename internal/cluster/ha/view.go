package ha

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/san/lease"
)

// guestViews has the rows of an overview, by UUID or, without one, by name.
type guestViews map[string]*api.ClusterGuest

// of returns the row of a guest, which it adds if necessary.
func (v guestViews) of(uuid, name string) *api.ClusterGuest {
	key := cmp.Or(uuid, name)
	if v[key] == nil {
		v[key] = &api.ClusterGuest{Name: cmp.Or(name, uuid), UUID: uuid, State: api.GuestShutOff, DefinedOn: []string{}}
	}
	return v[key]
}

// reportedGuests returns the guests as their hosts report them.
func reportedGuests(directory api.GuestDirectory) guestViews {
	guests := guestViews{}
	for _, entry := range directory.Guests {
		g := guests.of(entry.UUID, entry.Name)
		g.DefinedOn = append(g.DefinedOn, entry.Host)
		takesPrecedence := g.Host == "" || entry.State == "running" // both hosts of a migration have the guest
		if entry.State != api.GuestShutOff && takesPrecedence {
			g.State = entry.State
			g.Host = entry.Host
		}
		hasTagsInUse := g.Host == entry.Host && entry.Tags != nil
		if g.Tags == nil || hasTagsInUse {
			g.Tags = entry.Tags
		}
	}
	for _, g := range guests {
		if g.Host == "" && len(directory.Unreachable) > 0 {
			g.State = api.Unknown // only a record can rule out the hosts that did not answer
		}
	}
	return guests
}

// Overview combines what the hosts report with the records. The records tell about guests whose host does not answer.
func Overview(ctx context.Context, r Registry, directory api.GuestDirectory, survey Surveyor, scope Scope) api.ClusterGuests {
	guests := reportedGuests(directory)
	selects := scope.selection(guests)
	tables := scope.read(ctx, r, selects)
	entries := r.Entries()
	order := orders(tables.guests(entries), tables.layout(entries))
	for _, e := range entries {
		if !selects(e) {
			continue
		}
		g := guests.of(e.UUID, e.Name)
		g.Registered = true
		g.Problem = r.Problem(e.UUID)
		if e.Err != nil {
			g.Problem = e.Err.Error()
		}
		if e.Guest != nil {
			describe(g, e, tables[e.Volume.VG], order[e.UUID])
		}
		if scope.Brief {
			g.HA = nil
		}
	}
	addRules(guests, entries, tables.layout(entries))
	if failing := hostsOfProtected(guests, entries); len(failing) > 0 {
		absent := slices.Concat(directory.Unreachable, directory.Down)
		addForecast(guests, ask(placement.MayRepeat(ctx), entries, tables, survey, absent, failing...).forecast())
	}
	all := api.ClusterGuests{Host: directory.Host, Guests: []api.ClusterGuest{}, Unreachable: directory.Unreachable, Down: directory.Down}
	for _, key := range slices.Sorted(maps.Keys(guests)) {
		all.Guests = append(all.Guests, *guests[key])
	}
	slices.SortStableFunc(all.Guests, func(a, b api.ClusterGuest) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// addForecast lets guests, which are keyed by UUID, keep the state "protected" only if the forecast holds for them.
func addForecast(guests map[string]*api.ClusterGuest, f Forecast) {
	for host, fates := range f.Fates {
		for _, fate := range fates {
			if guests[fate.UUID] == nil {
				continue
			}
			status := guests[fate.UUID].HA
			if status == nil || status.State != string(registration.Protected) {
				continue
			}
			status.State = fate.state()
			status.RestartsOn = fate.To
			if fate.Outcome != api.OutcomeRestarts {
				status.Detail = fmt.Sprintf("if %s fails, %s", host, fate)
			}
		}
	}
}

// addRules adds the placement rules to guests, which are keyed by UUID. It judges the rules by the hosts that report the guests,
// and takes the hosts of guests without a row from the records.
func addRules(guests map[string]*api.ClusterGuest, entries []registration.Entry, recorded placement.Layout) {
	layout := placement.LayoutOf(entries, func(e registration.Entry) string {
		if guests[e.UUID] == nil {
			return recorded.Host(e.UUID)
		}
		if guests[e.UUID].State == api.Unknown {
			return ""
		}
		return guests[e.UUID].Host
	})
	for _, e := range entries {
		g := guests[e.UUID]
		if g == nil {
			continue
		}
		g.Rules = e.Rules()
		if host := layout.Host(e.UUID); host != "" {
			g.BrokenRules = placement.Rules{Member: placement.MemberOf(e), Layout: layout}.Judge(host).Breaches()
		}
	}
}

// describe adds what the record says about a guest.
func describe(g *api.ClusterGuest, e registration.Entry, table map[int]lease.Host, order []string) {
	if g.Host == "" && e.Err == nil {
		inferState(g, e.Guest.Run, table)
	}
	g.Wanted = "stopped"
	if e.Guest.Run.Wanted {
		g.Wanted = "running"
	}
	if e.Guest.HA != nil {
		g.HA = describeHA(e, g.State, table, order)
	}

	dom, err := domain.ParseCached([]byte(e.Guest.Definition.XML))
	if err != nil {
		return
	}
	g.Tags = dom.Tags
	if g.HA != nil {
		g.HA.NoPanicDevice = !dom.Panic.Device
	}
}

// inferState takes the state of a guest that no host reports as running from its recorded run.
func inferState(g *api.ClusterGuest, run registration.Run, table map[int]lease.Host) {
	lost, rejoined := run.Host.Lost(table)
	wasReset := lost && run.Host.Watchdog
	hasAnswered := slices.Contains(g.DefinedOn, run.Host.Name)
	hasEnded := rejoined || wasReset || hasAnswered
	if run.Open && !hasEnded {
		g.State = api.Unknown
		g.Host = run.Host.Name
		return
	}
	if table != nil {
		g.State = api.GuestShutOff
	}
}

// describeHA describes the protection of a guest that is in a state.
func describeHA(e registration.Entry, state string, table map[int]lease.Host, order []string) *api.GuestHA {
	run := e.Guest.Run
	policy := e.Guest.HA
	condition := e.Guest.Condition(table)
	status := &api.GuestHA{
		State: string(condition), Detail: guest{&e, table, condition}.detail(order), Apart: e.Rules().Apart, Delay: policy.Delay,
		Priority: policy.Priority, Hosts: e.Rules().Hosts, Restarts: run.Restarts(), MaxRestarts: policy.MaxRestarts,
	}

	isMissing := condition == registration.Protected && state == api.GuestShutOff
	switch {
	case table == nil || e.Err != nil:
		status.State = api.Unknown
		status.Detail = fmt.Sprintf("its record or its lockspace cannot be read on this host; see %s", api.Advise("virtlvm status"))
	case isMissing && run.Starting:
		status.State = string(registration.Due)
		status.Detail = "its start on " + run.Host.Name + " has not finished"
	case isMissing && run.Open && run.Wanted:
		status.State = string(registration.Waiting)
		status.Detail = "its QEMU process has gone, and " + run.Host.Name + " has not recorded why yet"
	}
	return status
}

// detail explains the condition. order is that of the hosts for a restart.
func (g guest) detail(order []string) string {
	run := g.Guest.Run
	lastError := describeLastAttempt(run)
	switch g.condition {
	case registration.Waiting:
		host, _ := run.Host.In(g.table)
		if host.NoTimeout {
			return run.Host.Name + " has stopped renewing its leases, which do not expire; they are free once it is fenced, or has rebooted"
		}
		return fmt.Sprintf("%s has stopped renewing its leases, which expire in about %s",
			run.Host.Name, time.Duration(host.FreeIn)*time.Second)
	case registration.Due:
		if len(order) > 0 {
			return "after any higher priorities, the hosts try in this order: " + strings.Join(order, ", ") + lastError
		}
		return "none of its allowed hosts is live"
	case registration.Failed:
		return fmt.Sprintf("it has failed after %d restarts%s; correct the cause, then run %s",
			run.Restarts(), lastError, api.Advise("virtlvm guest start %s", g.Name))
	case registration.Unsafe:
		return fmt.Sprintf("%s had no watchdog and may still be writing; power it off, then run %s",
			run.Host.Name, api.Advise("virtlvm guest start %s", g.Name))
	case registration.Stopped:
		if host := run.SavedOn(); host != "" {
			return "it is saved on " + host
		}
		if run.End == registration.EndUnmanaged {
			return "it was " + run.End
		}
	case registration.Disabled, registration.Protected:
	}
	return ""
}

// describeLastAttempt returns the error of the latest restart in parentheses, or "".
func describeLastAttempt(run registration.Run) string {
	if len(run.Attempts) == 0 {
		return ""
	}
	last := run.Attempts[len(run.Attempts)-1]
	if last.Error == "" {
		return ""
	}
	return fmt.Sprintf(" (on %s: %s)", last.Host, last.Error)
}
