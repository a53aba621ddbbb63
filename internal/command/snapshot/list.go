package snapshot

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
)

// Lister returns the handler of api.RouteSnapshots.
func Lister(d deps.Deps) func(ctx context.Context, guest string) ([]api.GuestSnapshot, error) {
	return base{d}.list
}

func (k base) list(ctx context.Context, guest string) ([]api.GuestSnapshot, error) {
	if guest == "" {
		return nil, deps.BadRequest("no guest was specified")
	}
	ctx = view.New(ctx)
	all := []api.GuestSnapshot{}
	s, err := k.load(ctx, guest)
	if deps.IsNotFound(err) {
		if g, missing := k.Lookup().Resolve(ctx, guest); missing == nil { // it exists on other hosts
			if s, err = k.load(ctx, g.UUID); deps.IsNotFound(err) {
				return all, nil
			}
		} else if api.KindOf(missing) == api.KindUnknown {
			return nil, missing
		}
	}
	if err != nil {
		return nil, err
	}
	p := s.Pending
	if p != nil && p.Op == chain.Create && p.New != nil {
		s.Snapshots = append(s.Snapshots, *p.New)
	}
	for _, snap := range s.Snapshots {
		v := describe(s.Tree, snap)
		if p == nil {
			if v.Problem, err = k.damage(ctx, s.Tree, &snap); err != nil {
				v.Problem = err.Error()
			}
		} else if p.Snapshot == snap.Name {
			v.Problem = fmt.Sprintf("%s has not finished (command %s on %s)", p.Op, p.Command, p.Host)
		}
		all = append(all, v)
	}
	return all, nil
}

func describe(t *chain.Tree, s chain.Snapshot) api.GuestSnapshot {
	v := api.GuestSnapshot{
		Name: s.Name, Description: s.Description, Parent: s.Parent, Created: s.Created,
		Current: s.Name == t.Current, Running: s.Running, Quiesced: s.Quiesced, Problem: s.Damage,
	}
	for _, target := range slices.Sorted(maps.Keys(s.Disks)) {
		v.Disks = append(v.Disks, api.SnapshotDisk{Target: target, Volume: t.Layers[s.Disks[target]].Volume})
	}
	return v
}
