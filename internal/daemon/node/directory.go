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
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/peer/hosts"
)

// directoryTimeout limits the wait for each peer. Shell completion waits for the directory.
const directoryTimeout = 3 * time.Second

// guestDirectory answers api.RouteGuestDirectory.
func (n *Node) guestDirectory(ctx context.Context) (api.GuestDirectory, error) {
	ctx = view.Ensure(ctx)
	local, err := n.localGuests(ctx, n.Host, struct{}{})
	if err != nil {
		return api.GuestDirectory{}, err
	}
	names, err := n.Peers.Names(ctx)
	if err != nil {
		n.Log.Warn("the peer list is incomplete", "err", err)
	}
	group := n.Peers.Group(names).Within(directoryTimeout)
	answers, missing := hosts.Ask(ctx, group, n.Peers, api.CallGuestDirectory, nil, api.None{})
	directory := api.GuestDirectory{Host: n.Host, Guests: append(local, slices.Concat(answers.Values()...)...)}
	directory.Unreachable = slices.DeleteFunc(names, func(name string) bool { return missing.Of(name) == nil })
	_, down, unread := n.Engine.Cluster.Membership(ctx)
	tolerate.Log(ctx, "read the lockspaces", unread) // the peer list has the same problem
	directory.Down = slices.DeleteFunc(down, func(name string) bool { return slices.Contains(directory.Unreachable, name) })
	slices.SortFunc(directory.Guests, func(a, b api.GuestEntry) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Host, b.Host))
	})
	return directory, nil
}

// localGuests answers api.CallGuestDirectory.
func (n *Node) localGuests(context.Context, string, struct{}) ([]api.GuestEntry, error) {
	defined, err := n.Definitions()
	if err != nil {
		return nil, fmt.Errorf("cannot read the guest definitions on %s: %w", n.Host, err)
	}
	snapshot, err := n.Guests.Observe()
	if err != nil {
		return nil, fmt.Errorf("cannot list the running guests on %s: %w", n.Host, err)
	}
	entries, changes := guestEntries(n.Host, defined, snapshot), n.Deps().Local().DiskChanges()
	for i := range entries {
		entries[i].DiskChanges = changes[entries[i].Name]
	}
	return entries, nil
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
