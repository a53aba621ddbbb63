package migrate

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/domain"
)

// checkThin fails if the guest writes to a thin volume that the destination could not extend.
func (k Migration) checkThin(ctx context.Context, to string, guest *domain.Domain) error {
	for _, disk := range guest.Disks {
		if disk.Role != model.RoleWritable || disk.Source.Format != deps.FormatQcow2 {
			continue
		}
		if err := k.Require(ctx, api.FeatureThin, to); !api.Outdated(err) {
			return err
		}
		ref, isLV, _ := k.Resolver.Resolve(disk.Source) //nolint:errcheck // the prerequisites have reported any error
		if !isLV || ref.VG == "" {
			continue
		}
		switch v, err := k.Engine.Lookup(ctx, ref.String()); {
		case v.Thin():
			return fmt.Errorf("virtlvm on %s is too old to extend the thin volume %s; upgrade it first", to, v.Name())
		case err != nil && api.KindOf(err) != api.KindOutOfScope && !deps.IsNotFound(err):
			return err
		}
	}
	return nil
}
