package provision

import (
	"cmp"
	"context"
	"errors"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command/shared/refuse"
)

// CheckUUID refuses the UUID of a guest or record that does not have the given name. Clones in VMware can share one.
func (k Base) CheckUUID(ctx context.Context, id, name string) error {
	if id == "" {
		return refuse.BadRequest("the source states no valid UUID; omit --keep-uuid")
	}
	all, err := k.Lookup().Everywhere(ctx, lookup.Query{UUID: id})
	r, unread := k.Records().Read(ctx, id, "")
	for _, other := range append(all.Copies, lookup.Copy{Name: r.Name}) {
		if other.Name != "" && other.Name != name {
			return refuse.InUse("guest %s already has the UUID %s; omit --keep-uuid", other.Name, id)
		}
	}
	if errors.Is(unread, record.ErrNone) {
		return err
	}
	return cmp.Or(err, unread)
}

// lostUUID is an error if another guest has taken the UUID of an import since its plan. What has that UUID is then not the
// command's.
func (k Base) lostUUID(ctx context.Context, p Plan) error {
	if p.Import.KeptUUID == "" {
		return nil
	}
	if err := k.CheckUUID(ctx, p.UUID, p.Name); api.KindOf(err) == api.KindInUse {
		return err
	}
	return nil
}
