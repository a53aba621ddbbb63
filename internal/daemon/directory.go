package daemon

import (
	"cmp"
	"context"
	"encoding/xml"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// directoryTimeout limits the wait for each peer. Shell completion waits for the directory.
const directoryTimeout = 3 * time.Second

// guestDirectory answers api.RouteGuestDirectory.
func (d *Daemon) guestDirectory(ctx context.Context) (api.GuestDirectory, error) {
	local, err := d.localGuests(ctx, d.host, struct{}{})
	if err != nil {
		return api.GuestDirectory{}, err
	}
	directory := api.GuestDirectory{Host: d.host, Guests: local}
	var mu sync.Mutex
	names := d.peers.Names(ctx)
	failed := d.peers.EachWithin(ctx, directoryTimeout, names, func(ctx context.Context, name string) error {
		entries, err := api.CallGuestDirectory.Do(ctx, caller{d}, name, api.None{})
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		directory.Guests = append(directory.Guests, entries...)
		return nil
	})
	directory.Unreachable = slices.DeleteFunc(names, func(name string) bool { return failed[name] == nil })
	slices.SortFunc(directory.Guests, func(a, b api.GuestEntry) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Host, b.Host))
	})
	return directory, nil
}

// localGuests answers api.CallGuestDirectory.
func (d *Daemon) localGuests(context.Context, string, struct{}) ([]api.GuestEntry, error) {
	defined, err := d.definitions()
	if err != nil {
		return nil, fmt.Errorf("cannot read the guest definitions on %s: %w", d.host, err)
	}
	snapshot, err := d.observer.Observe()
	if err != nil {
		return nil, fmt.Errorf("cannot list the running guests on %s: %w", d.host, err)
	}
	entries, changes := guestEntries(d.host, defined, snapshot), d.kindDeps(d.jobs).Local().DiskChanges()
	for i := range entries {
		entries[i].DiskChanges = changes[entries[i].Name]
	}
	return entries, nil
}

func guestEntries(host string, defined []*domain.Domain, snapshot running.Snapshot) []api.GuestEntry {
	byName := map[string]api.GuestEntry{}
	for _, g := range defined {
		entry := api.GuestEntry{Name: g.Name, UUID: g.UUID, Host: host, State: api.GuestShutOff}
		if snapshot.Liveness(g.UUID, g.Name) != running.Gone {
			entry.State = api.Unknown
		}
		byName[g.Name] = entry
	}
	for _, g := range snapshot.ByUUID {
		switch g.Alive {
		case running.Alive:
			byName[g.Name] = api.GuestEntry{Name: g.Name, UUID: g.UUID, Host: host, State: g.State, ID: domainID(g.XML)}
		case running.Unknown:
			byName[g.Name] = api.GuestEntry{Name: g.Name, UUID: g.UUID, Host: host, State: api.Unknown}
		case running.Gone:
		}
	}
	return slices.AppendSeq([]api.GuestEntry{}, maps.Values(byName))
}

// domainID returns the ID in a libvirt status document, or 0.
func domainID(status []byte) int {
	var doc struct {
		Domain struct {
			ID int `xml:"id,attr"`
		} `xml:"domain"`
	}
	if xml.Unmarshal(status, &doc) != nil {
		return 0
	}
	return max(doc.Domain.ID, 0)
}
