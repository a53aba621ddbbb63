package node

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/config/parse"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/peer/hosts"
)

// directoryTimeout limits the wait for each peer. Shell completion waits for the directory.
const directoryTimeout = 3 * time.Second

// guestDirectory answers api.RouteGuestDirectory.
func (n *Node) guestDirectory(ctx context.Context, f api.GuestFilter) (api.GuestDirectory, error) {
	directory, err := n.relatedGuests(ctx, f.Guest)
	return f.Entries(directory), err
}

// relatedGuests returns the directory of the guests with a name or a UUID, or of all. It includes the hosts that have the guest under
// another name.
func (n *Node) relatedGuests(ctx context.Context, guest string) (api.GuestDirectory, error) {
	ctx = view.Ensure(ctx)
	q := n.queryFor(guest)
	local, err := n.localGuests(ctx, n.Host, q)
	if err != nil {
		return api.GuestDirectory{}, err
	}
	q, _ = identified(q, local)
	directory := n.askForGuests(ctx, q, local)

	q, isNew := identified(q, directory.Guests)
	if !isNew {
		return directory, nil
	}
	local, err = n.localGuests(ctx, n.Host, q)
	if err != nil {
		return api.GuestDirectory{}, err
	}
	return n.askForGuests(ctx, q, local), nil
}

// queryFor returns the query for a name or a UUID.
func (n *Node) queryFor(guest string) api.GuestQuery {
	q := api.GuestQuery{Name: guest}
	if uuid, isUUID := parse.UUID(guest); isUUID {
		q.UUID = uuid
	} else if entry, isRegistered := n.Registry.Lookup(guest); isRegistered && guest != "" {
		q.UUID = entry.UUID
	}
	return q
}

// identified adds to a query for a name alone the UUID of the first guest that it has found.
func identified(q api.GuestQuery, found []api.GuestEntry) (_ api.GuestQuery, isNew bool) {
	if q.Name == "" || q.UUID != "" || len(found) == 0 {
		return q, false
	}
	q.UUID = found[0].UUID
	return q, q.UUID != ""
}

// askForGuests adds the guests of the other hosts to the local ones.
func (n *Node) askForGuests(ctx context.Context, q api.GuestQuery, local []api.GuestEntry) api.GuestDirectory {
	names, err := n.Peers.Names(ctx)
	if err != nil {
		n.Log.Warn("the peer list is incomplete", "err", err)
	}
	group := n.Peers.Group(names).Within(directoryTimeout)
	answers, missing := hosts.Ask(ctx, group, n.Peers, api.CallGuestDirectory, nil, q)
	others := selectEntries(q, slices.Concat(answers.Values()...)) // release 0.6.0 answers with all its guests
	directory := api.GuestDirectory{Host: n.Host, Guests: append(local, others...)}
	directory.Unreachable = slices.DeleteFunc(names, func(name string) bool { return missing.Of(name) == nil })
	_, down, unread := n.Engine.Cluster.Membership(ctx)
	tolerate.Log(ctx, "read the lockspaces", unread) // the peer list has the same problem
	directory.Down = slices.DeleteFunc(down, func(name string) bool { return slices.Contains(directory.Unreachable, name) })
	slices.SortFunc(directory.Guests, func(a, b api.GuestEntry) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Host, b.Host))
	})
	return directory
}

func selectEntries(q api.GuestQuery, all []api.GuestEntry) []api.GuestEntry {
	selection := lookup.Query{Name: q.Name, UUID: q.UUID}
	return slices.DeleteFunc(all, func(g api.GuestEntry) bool { return !selection.Selects(g.Name, g.UUID) })
}

// localGuests answers api.CallGuestDirectory.
func (n *Node) localGuests(_ context.Context, _ string, q api.GuestQuery) ([]api.GuestEntry, error) {
	here := lookup.Host{
		Name: n.Host, Guests: n.Guests, Definitions: n.Definitions,
		Shortcuts: lookup.Shortcuts{Observe: n.Guests.ObserveGuest, Definitions: n.selectDefinitions},
	}
	selection := lookup.Query{Name: q.Name, UUID: q.UUID}
	defined, err := here.SelectDefinitions(selection)
	if err != nil {
		return nil, err
	}
	snapshot, err := here.Observe(selection)
	if err != nil {
		return nil, fmt.Errorf("cannot list the running guests on %s: %w", n.Host, err)
	}
	entries := selectEntries(q, guestEntries(n.Host, defined, snapshot))
	changes := n.Deps().Local().DiskChangesOf(defined, snapshot)
	for i := range entries {
		entries[i].DiskChanges = changes[entries[i].Name]
	}
	return entries, nil
}

// localGuest answers api.RouteGuests for a name or a UUID.
func (n *Node) localGuest(ctx context.Context, guest string) ([]api.Guest, error) {
	q := n.queryFor(guest)
	snapshot, err := n.Guests.ObserveGuest(q.Name, q.UUID)
	if err != nil {
		return nil, api.Errorf(api.KindInternal, "cannot read the state of the guests: %v", err)
	}
	return n.Engine.Reporter.DescribeGuests(ctx, snapshot, api.GuestFilter{Guest: guest}), nil
}

func guestEntries(host string, defined []*domain.Domain, snapshot running.Snapshot) []api.GuestEntry {
	byName := map[string]api.GuestEntry{}
	for _, g := range defined {
		entry := api.GuestEntry{Name: g.Name, UUID: g.UUID, Host: host, State: api.GuestShutOff, Tags: g.Tags}
		if snapshot.Liveness(g.UUID, g.Name) != running.Gone {
			entry.State = api.Unknown
		}
		byName[g.Name] = entry
	}
	for _, g := range snapshot.ByUUID {
		entry, isDefined := byName[g.Name]
		if !isDefined {
			live, _ := domainedit.Settings(g.XML) //nolint:errcheck // the guest is listed even without its tags
			entry.Tags = live.Tags
		}
		switch g.Alive {
		case running.Alive:
			byName[g.Name] = api.GuestEntry{Name: g.Name, UUID: g.UUID, Host: host, State: g.State, ID: g.ID, Tags: entry.Tags}
		case running.Unknown:
			byName[g.Name] = api.GuestEntry{Name: g.Name, UUID: g.UUID, Host: host, State: api.Unknown, Tags: entry.Tags}
		case running.Gone:
		}
	}
	return slices.AppendSeq([]api.GuestEntry{}, maps.Values(byName))
}
