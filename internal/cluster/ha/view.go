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

// Overview combines what the hosts report with the records. The records tell about guests whose host does not answer.
func Overview(ctx context.Context, r Registry, directory api.GuestDirectory, survey Surveyor) api.ClusterGuests {
	guests := map[string]*api.ClusterGuest{}
	guest := func(uuid, name string) *api.ClusterGuest {
		key := cmp.Or(uuid, name)
		if guests[key] == nil {
			guests[key] = &api.ClusterGuest{Name: cmp.Or(name, uuid), UUID: uuid, State: api.GuestShutOff, DefinedOn: []string{}}
		}
		return guests[key]
	}
	for _, entry := range directory.Guests {
		g := guest(entry.UUID, entry.Name)
		g.DefinedOn = append(g.DefinedOn, entry.Host)
		if entry.State != api.GuestShutOff && (g.Host == "" || entry.State == "running") {
			g.State, g.Host = entry.State, entry.Host
		}
		if g.Tags == nil || g.Host == entry.Host && entry.Tags != nil {
			g.Tags = entry.Tags
		}
	}
	for _, g := range guests {
		if g.Host == "" && len(directory.Unreachable) > 0 {
			g.State = api.Unknown // only a record can rule out the hosts that did not answer
		}
	}
	tables := readTables(ctx, r, func(registration.Entry) bool { return true }, true)
	entries := r.Entries()
	order := orders(tables.guests(entries), tables.layout(entries))
	for _, e := range entries {
		g := guest(e.UUID, e.Name)
		g.Registered, g.Problem = true, r.Problem(e.UUID)
		if e.Err != nil {
			g.Problem = e.Err.Error()
		}
		if e.Guest != nil {
			describe(g, e, tables[e.Volume.VG], order[e.UUID])
		}
	}
	addRules(guests, entries)
	absent := slices.Concat(directory.Unreachable, directory.Down)
	addForecast(guests, ask(placement.MayRepeat(ctx), entries, tables, survey, absent).forecast())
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

// addRules adds the placement rules to guests, which are keyed by UUID. It judges the rules by the hosts that report the guests.
func addRules(guests map[string]*api.ClusterGuest, entries []registration.Entry) {
	layout := placement.LayoutOf(entries, func(e registration.Entry) string {
		if guests[e.UUID].State == api.Unknown {
			return ""
		}
		return guests[e.UUID].Host
	})
	for _, e := range entries {
		g := guests[e.UUID]
		g.Rules = e.Rules()
		if host := layout.Host(e.UUID); host != "" {
			g.BrokenRules = placement.Rules{Member: placement.MemberOf(e), Layout: layout}.Judge(host).Breaches()
		}
	}
}

// describe adds what the record says about a guest.
func describe(g *api.ClusterGuest, e registration.Entry, table map[int]lease.Host, order []string) {
	run, condition := e.Guest.Run, e.Guest.Condition(table)
	lost, rejoined := run.Host.Lost(table)
	down := rejoined || lost && run.Host.Watchdog || slices.Contains(g.DefinedOn, run.Host.Name)
	switch {
	case g.Host != "" || e.Err != nil:
	case run.Open && !down:
		g.State, g.Host = api.Unknown, run.Host.Name
	case table != nil:
		g.State = api.GuestShutOff
	}
	if g.Wanted = "stopped"; run.Wanted {
		g.Wanted = "running"
	}
	dom, unreadable := domain.Parse([]byte(e.Guest.Definition.XML))
	if unreadable == nil {
		g.Tags = dom.Tags
	}
	p := e.Guest.HA
	if p == nil {
		return
	}
	g.HA = &api.GuestHA{
		State: string(condition), Detail: guest{&e, table, condition}.detail(order), Apart: e.Rules().Apart, Delay: p.Delay,
		Priority: p.Priority, Hosts: e.Rules().Hosts, Restarts: run.Restarts(), MaxRestarts: p.MaxRestarts,
	}
	if unreadable == nil {
		g.HA.NoPanicDevice = !dom.Panic.Device
	}
	shouldRun := condition == registration.Protected && run.Open && !run.Starting
	if shouldRun && run.Wanted && g.State == api.GuestShutOff {
		g.HA.State = string(registration.Waiting)
		g.HA.Detail = "its QEMU process has gone, and " + run.Host.Name + " has not recorded why yet"
	}
	if condition == registration.Protected && run.Starting && g.State == api.GuestShutOff {
		g.HA.State = string(registration.Due)
		g.HA.Detail = "its start on " + run.Host.Name + " has not finished"
	}
	if table == nil || e.Err != nil {
		g.HA.State, g.HA.Detail = api.Unknown, "its record or its lockspace cannot be read on this host; see 'virtlvm status'"
	}
}

// detail explains the condition. order is that of the hosts for a restart.
func (g guest) detail(order []string) string {
	run, lastError := g.Guest.Run, ""
	if n := len(run.Attempts); n > 0 && run.Attempts[n-1].Error != "" {
		lastError = fmt.Sprintf(" (on %s: %s)", run.Attempts[n-1].Host, run.Attempts[n-1].Error)
	}
	switch g.condition {
	case registration.Waiting:
		host, _ := run.Host.In(g.table)
		if host.NoTimeout {
			return run.Host.Name + " has stopped renewing its leases, which do not expire; they are free once it is fenced, or has rebooted"
		}
		return fmt.Sprintf("%s has stopped renewing its leases, which expire in about %s", run.Host.Name, time.Duration(host.FreeIn)*time.Second)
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
