package deps

import (
	"context"
	"errors"
	"maps"
	"slices"

	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/disk/chain"
)

// Records returns the store of guest records on the shared storage.
func (d Deps) Records() record.Store { return record.Store{Engine: d.Engine, Root: d.Resolver.Root} }

// Policies returns the store of the backup policies.
func (d Deps) Policies() policy.Store { return policy.Store{Records: d.Records(), Engine: d.Engine} }

// SnapshotSection is the part of a guest's record that contains its snapshot tree.
const SnapshotSection = "snapshots"

// SnapshotTree decodes the tree in a record. It refuses unknown fields, which saving the tree would drop.
func SnapshotTree(r record.Record) (*chain.Tree, error) {
	t := chain.New(r.Name, r.UUID)
	if doc, ok := r.Sections[SnapshotSection]; ok {
		if err := DecodeArgs(doc, t); err != nil {
			return nil, Unsupported("cannot read the snapshots of guest %s in %s; if a newer release wrote them, upgrade virtlvm on this host (%v)", r.Name, r.Volume.Name(), err)
		}
	}
	return t, nil
}

// RecordVG selects the VG for a new record of a guest with some images. It prefers that of a disk, because a start lists it.
func (d Deps) RecordVG(ctx context.Context, images []string) (string, error) {
	for _, name := range images {
		if v, err := d.Engine.Lookup(ctx, name); err == nil && !d.Engine.Evacuating(ctx, v.VG) {
			return v.VG, nil
		}
	}
	hosts, err := d.Engine.Hosts(ctx)
	for _, vg := range slices.Sorted(maps.Keys(hosts[d.Host])) {
		if !d.Engine.Evacuating(ctx, vg) {
			return vg, nil
		}
	}
	return "", errors.Join(err, Unsupported("%s has no shared volume group through which it could reach the other hosts; see 'virtlvm status'", d.Host))
}
