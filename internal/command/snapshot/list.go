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

// list describes the snapshots of a guest, including one that is being created.
func (k base) list(ctx context.Context, name string) ([]api.GuestSnapshot, error) {
	if name == "" {
		return nil, deps.BadRequest("no guest was specified")
	}
	ctx = view.New(ctx)
	guest, err := k.loadFromAnyHost(ctx, name)
	if err != nil {
		return nil, err
	}

	pending := guest.Pending
	if pending != nil && pending.Op == chain.Create && pending.New != nil {
		guest.Snapshots = append(guest.Snapshots, *pending.New)
	}

	all := []api.GuestSnapshot{}
	for _, snap := range guest.Snapshots {
		listed := describe(guest.Tree, snap)
		listed.Problem = k.problemOf(ctx, guest.Tree, &snap)
		all = append(all, listed)
	}
	return all, nil
}

// loadFromAnyHost reads a guest without a lock, even if only other hosts know its name. Without a record, its tree is empty.
func (k base) loadFromAnyHost(ctx context.Context, name string) (*subject, error) {
	guest, localErr := k.load(ctx, name)
	if !deps.IsNotFound(localErr) {
		return guest, localErr
	}

	elsewhere, err := k.Lookup().Resolve(ctx, name)
	if api.KindOf(err) == api.KindUnknown {
		return nil, err
	}
	if err != nil {
		return nil, localErr
	}

	guest, err = k.load(ctx, elsewhere.UUID)
	if deps.IsNotFound(err) {
		return &subject{Tree: chain.New(name, elsewhere.UUID)}, nil
	}
	return guest, err
}

// problemOf says why a snapshot cannot be used, or returns "". While an operation is pending, it does not check the layers.
func (k base) problemOf(ctx context.Context, tree *chain.Tree, snap *chain.Snapshot) string {
	if pending := tree.Pending; pending != nil {
		if pending.Snapshot == snap.Name {
			return fmt.Sprintf("%s has not finished (command %s on %s)", pending.Op, pending.Command, pending.Host)
		}
		return snap.Damage
	}

	damage, err := k.damage(ctx, tree, snap)
	if err != nil {
		return err.Error()
	}
	return damage
}

// describe returns a snapshot as the API lists it, without its problem.
func describe(tree *chain.Tree, snap chain.Snapshot) api.GuestSnapshot {
	listed := api.GuestSnapshot{
		Name:        snap.Name,
		Description: snap.Description,
		Parent:      snap.Parent,
		Created:     snap.Created,
		Current:     snap.Name == tree.Current,
		Running:     snap.Running,
		Quiesced:    snap.Quiesced,
	}
	for _, target := range slices.Sorted(maps.Keys(snap.Disks)) {
		listed.Disks = append(listed.Disks, api.SnapshotDisk{Target: target, Volume: tree.Layers[snap.Disks[target]].Volume})
	}
	return listed
}
