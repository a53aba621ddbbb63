// Package access keeps the grants of the cluster, and decides what they allow. No host keeps a copy: each decision reads the
// shared storage, so a change holds on all hosts once it is written.
package access

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/engine/activation"
)

// lockTimeout is how long Update waits for the record of the cluster.
const lockTimeout = 30 * time.Second

type document struct {
	Version int         `json:"version"`
	Grants  []api.Grant `json:"grants"` // sorted by group and tag
}

var section = record.Section[document]{
	Document: model.SectionAccess, What: "grants",
	New: func(record.Record) *document {
		return &document{Version: model.SectionAccess.Version, Grants: []api.Grant{}}
	},
	Empty: func(d *document) bool { return len(d.Grants) == 0 },
}

// Read returns all grants. It takes no lock, and returns none with an error.
func Read(ctx context.Context, records record.Store) ([]api.Grant, error) {
	rec, err := records.Read(ctx, model.ClusterRecord, "")
	if err != nil && !errors.Is(err, record.ErrNone) {
		return nil, api.WrapError(api.KindOf(err), "cannot read the grants: "+err.Error(), err)
	}
	doc, err := section.Read(rec)
	return doc.Grants, err
}

// Update replaces the grants under the lock of the cluster's record, for the command with a key. A missing record is created in
// one of vgs.
func Update(ctx context.Context, records record.Store, key string, vgs []string, change func([]api.Grant) []api.Grant) error {
	return records.WithCluster(ctx, activation.Owner{Key: key}, vgs, lockTimeout, func(writer *record.Writer) error {
		return section.Update(ctx, writer, func(doc *document) error {
			doc.Grants = change(doc.Grants)
			slices.SortFunc(doc.Grants, func(a, b api.Grant) int { return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Tag, b.Tag)) })
			return nil
		})
	})
}
