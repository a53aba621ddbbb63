package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/engine/inventory"
)

// Lister returns the handler of api.RouteSnapshots.
func Lister(d deps.Deps) func(ctx context.Context, guest string) ([]api.GuestSnapshot, error) {
	return base{d}.list
}

// list describes the snapshots of a guest, or without a name those of all guests.
func (k base) list(ctx context.Context, name string) ([]api.GuestSnapshot, error) {
	ctx = view.Ensure(ctx)
	if name == "" {
		return k.listAll(ctx)
	}
	guest, err := k.loadFromAnyHost(ctx, name)
	if err != nil {
		return nil, err
	}
	return k.listOf(ctx, guest), nil
}

// listAll reads every record. One that is unreadable is listed as a snapshot without a name, so that it hides no other.
func (k base) listAll(ctx context.Context) ([]api.GuestSnapshot, error) {
	volumes, err := k.Engine.ManagedVolumes(ctx)
	if err != nil {
		return nil, err
	}
	all := []api.GuestSnapshot{}
	seen := map[string]bool{model.ClusterRecord: true}
	for _, v := range volumes {
		uuid, isRecord := v.HasTagOf(model.TagRecord)
		if !isRecord || seen[uuid] {
			continue
		}
		seen[uuid] = true
		listed, err := k.listRecord(ctx, uuid, v.VG)
		if err != nil && !errors.Is(err, record.ErrNone) {
			listed = []api.GuestSnapshot{{Guest: uuid, UUID: uuid, Disks: []api.SnapshotDisk{}, Problem: api.OneLine(err.Error())}}
		}
		all = append(all, listed...)
	}
	slices.SortStableFunc(all, func(a, b api.GuestSnapshot) int { return cmp.Compare(a.Guest, b.Guest) })
	return all, nil
}

// listRecord describes the snapshots in the record of the guest with a UUID.
func (k base) listRecord(ctx context.Context, uuid, vg string) ([]api.GuestSnapshot, error) {
	stored, err := k.Records().Read(ctx, uuid, vg)
	if err != nil {
		return nil, err
	}
	guest := &subject{}
	guest.dom, _ = k.Local().Definition("", uuid) //nolint:errcheck // the record has a name too
	if err := guest.adopt(stored); err != nil {
		return nil, err
	}
	return k.listOf(ctx, guest), nil
}

// listOf includes a snapshot that is being created.
func (k base) listOf(ctx context.Context, guest *subject) []api.GuestSnapshot {
	pending := guest.Pending
	if pending != nil && pending.Op == chain.Create && pending.New != nil {
		guest.Snapshots = append(guest.Snapshots, *pending.New)
	}
	all := []api.GuestSnapshot{}
	for _, snap := range guest.Snapshots {
		listed := describe(guest.Tree, snap)
		listed.Guest = guest.Guest
		listed.UUID = guest.UUID
		listed.Expires = guest.expiries.Of(snap)
		listed.Delegated = guest.isDelegated(&snap)
		listed.Problem = k.problemOf(ctx, guest.Tree, &snap)
		all = append(all, listed)
	}
	return all
}

// loadFromAnyHost reads a guest without a lock, even if only other hosts know its name. Without a record, its tree is empty.
func (k base) loadFromAnyHost(ctx context.Context, name string) (*subject, error) {
	_, _, err := k.Local().Find(name)
	if _, isRegistered := k.Registry.Lookup(name); isRegistered || api.KindOf(err) != api.KindNotFound {
		return k.load(ctx, name)
	}

	// The hosts are asked first, because a search for the name reads every record.
	elsewhere, unresolved := k.Lookup().Resolve(ctx, name)
	if unresolved != nil {
		guest, err := k.load(ctx, name)
		if inventory.IsGone(err) && api.KindOf(unresolved) == api.KindUnknown {
			return nil, unresolved
		}
		return guest, err
	}

	guest, err := k.load(ctx, elsewhere.UUID)
	if inventory.IsGone(err) {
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

	damage, err := managedlv.SnapshotDamage(ctx, k.Engine, tree, snap)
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
