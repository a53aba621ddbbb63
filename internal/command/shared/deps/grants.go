package deps

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/access"
)

// GuardOf returns what decides on the requests of delegates.
func GuardOf(d Deps) access.Guard { return access.Guard{Records: d.Records(), Lookup: d.Lookup()} }

// Grants is access.Read for an administrator, to whom a missing VG must not look like the absence of grants.
func Grants(ctx context.Context, d Deps) ([]api.Grant, error) {
	known := d.Engine.CachedTagged(model.TagRecord + model.ClusterRecord)
	grants, err := access.Read(ctx, d.Records())
	if err != nil || len(grants) > 0 || len(known) == 0 {
		return grants, err
	}
	volumes, err := d.Engine.Inventory(ctx, known[0].VG)
	if err == nil && volumes == nil {
		err = api.Errorf(api.KindLocking, "cannot read the grants: volume group %s was not found; see 'virtlvm status'", known[0].VG)
	}
	return grants, err
}
