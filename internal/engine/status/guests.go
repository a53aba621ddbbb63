package status

import (
	"context"
	"sort"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/running"
)

// ListGuests lists the guests that run or have holds here.
func (rp *Reporter) ListGuests(ctx context.Context) ([]api.Guest, error) {
	snap, err := rp.Guests.Observe()
	if err != nil {
		return nil, api.Errorf(api.KindInternal, "cannot read the state of the guests: %v", err)
	}
	return rp.DescribeGuests(ctx, snap, api.GuestFilter{}), nil
}

// DescribeGuests is ListGuests for the guests that a filter names. snap must have at least those.
func (rp *Reporter) DescribeGuests(ctx context.Context, snap running.Snapshot, f api.GuestFilter) []api.Guest {
	now, observeErr := forDisplay(ctx, rp, "locks", rp.Observer.Observe)
	byUUID := map[string]*api.Guest{}
	for uuid, g := range snap.ByUUID {
		if !f.Names(g.Name, uuid) {
			continue
		}
		v := &api.Guest{Name: g.Name, UUID: uuid, State: g.State, PID: g.PID, Job: g.Job.Async, Volumes: []api.GuestDisk{}, Note: g.Note}
		switch g.Alive {
		case running.Gone:
			v.State = "gone"
		case running.Unknown:
			v.State = "unknown"
		}
		if observeErr == nil {
			v.CannotMigrate = rp.Preflight.Blockers(ctx, g, now)
		} else {
			v.CannotMigrate = []string{api.OneLine(observeErr.Error())}
		}
		v.CanMigrate = len(v.CannotMigrate) == 0
		byUUID[uuid] = v
	}
	for h := range rp.Holds.All() {
		isSelected := byUUID[h.Owner] != nil || f.Names(h.Guest, h.Owner)
		if !model.IsGuest(h.Owner) || !isSelected {
			continue
		}
		g := byUUID[h.Owner]
		if g == nil {
			g = &api.Guest{Name: h.Guest, UUID: h.Owner, State: "gone", Volumes: []api.GuestDisk{}, CannotMigrate: []string{"the guest is not running on this host"}}
			if !h.Attempt.Seen && h.Phase == model.PhaseHeld {
				g.State = "starting"
			}
			byUUID[h.Owner] = g
		}
		actual := "unknown"
		if observeErr == nil {
			actual = now.OfHold(h).String()
		}
		role := string(h.Role)
		if h.IsRecord() {
			role = "record"
		}
		g.Volumes = append(g.Volumes, api.GuestDisk{Volume: h.Name, Role: role, Phase: string(h.Phase), Wanted: string(h.Wanted()), Actual: actual})
	}
	all := make([]api.Guest, 0, len(byUUID))
	for _, g := range byUUID {
		sort.Slice(g.Volumes, func(i, j int) bool { return g.Volumes[i].Volume < g.Volumes[j].Volume })
		if note := rp.Health.Problem("guest " + g.Name); note != "" {
			g.Note = note
		}
		all = append(all, *g)
	}
	sort.Slice(all, func(i, j int) bool { return all[i].Name < all[j].Name })
	return all
}
