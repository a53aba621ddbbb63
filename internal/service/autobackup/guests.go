package autobackup

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/policy"
)

// outdated reports whether the document lacks a guest, its name or tags, or a policy that selects it.
func outdated(d policy.Document, uuid, name string, tags []string) bool {
	stored, known := d.Guests[uuid]
	changed := known && (stored.Name != name || !slices.Equal(stored.Tags, tags))
	return uuid != "" && (changed || !maps.EqualFunc(stored.Runs, d.Under(uuid, name, tags, time.Time{}).Runs, sameSelection))
}

func sameSelection(a, b policy.Runs) bool { return a.Selected == b.Selected }

// changedGuests returns the guests whose entries must be updated, by UUID. A deleted guest is zero. Other hosts are asked
// only if this host's guests differ from the document.
func (s *Scheduler) changedGuests(ctx context.Context, d policy.Document, cluster func() (api.ClusterGuests, error)) (map[string]api.ClusterGuest, error) {
	changed := map[string]api.ClusterGuest{}
	if len(d.Policies)+len(d.Guests) == 0 {
		return changed, nil
	}
	local, err := s.Lookup.Copies(lookup.Query{})
	if err != nil || s.agrees(d, local) {
		return changed, err
	}
	all, err := cluster()
	if err != nil {
		return nil, err
	}
	changed = s.deleted(ctx, d, all)
	for _, g := range all.Guests {
		stored, known := d.Guests[g.UUID]
		if outdated(d, g.UUID, g.Name, g.Tags) || known && len(g.DefinedOn) > 0 && !slices.Contains(g.DefinedOn, stored.Host) {
			changed[g.UUID] = g
		}
	}
	return changed, nil
}

// deleted returns a zero value for each guest in the document that no longer exists.
func (s *Scheduler) deleted(ctx context.Context, d policy.Document, all api.ClusterGuests) map[string]api.ClusterGuest {
	gone := map[string]api.ClusterGuest{}
	live, _, err := s.Lookup.Cluster.Membership(ctx)
	tolerate.Log(ctx, "list the hosts", err) // a partial list only keeps more guests
	for uuid, g := range d.Guests {
		if g.Host == s.Host || slices.Contains(live, g.Host) && !slices.Contains(all.Unreachable, g.Host) {
			gone[uuid] = api.ClusterGuest{}
		}
	}
	for _, g := range all.Guests {
		delete(gone, g.UUID)
	}
	return gone
}

// agrees reports whether the document is up to date as far as this host's guests show. It is not trusted for long, because
// another host may have failed to add its guests.
func (s *Scheduler) agrees(d policy.Document, local []lookup.Copy) bool {
	const trustedFor = 15 * time.Minute
	here := map[string]bool{}
	for _, c := range local {
		if here[c.UUID] = true; outdated(d, c.UUID, c.Name, c.Tags) {
			return false
		}
	}
	for uuid, g := range d.Guests {
		if g.Host == s.Host && !here[uuid] {
			return false
		}
	}
	return s.passed.Truncate(trustedFor).Equal(s.Now().Truncate(trustedFor))
}

// track updates the entry of a guest.
func (s *Scheduler) track(d policy.Document, uuid string, g api.ClusterGuest) {
	var entry policy.Guest
	if g.UUID != "" {
		entry = d.Under(uuid, g.Name, g.Tags, s.passed)
		entry.Host = cmp.Or(g.Host, cmp.Or(g.DefinedOn...), s.Host)
	}
	d.Put(uuid, entry)
}
