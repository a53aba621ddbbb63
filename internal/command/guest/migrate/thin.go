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
		mayBeThin := disk.Role == model.RoleWritable && disk.Source.Format == deps.FormatQcow2
		if !mayBeThin {
			continue
		}

		// A destination that has the feature ends the check for all disks.
		if err := k.Require(ctx, api.FeatureThin, to); !api.Outdated(err) {
			return err
		}
		if err := k.refuseThinVolume(ctx, to, disk); err != nil {
			return err
		}
	}
	return nil
}

// refuseThinVolume fails if a disk is on a thin volume. The destination is known to be too old for one.
func (k Migration) refuseThinVolume(ctx context.Context, to string, disk domain.Disk) error {
	ref, isLV, _ := k.Resolver.Resolve(disk.Source) //nolint:errcheck // the prerequisites have reported any error
	if !isLV || ref.VG == "" {
		return nil
	}

	volume, err := k.Engine.Lookup(ctx, ref.String())
	if volume.Thin() {
		return fmt.Errorf("virtlvm on %s is too old to extend the thin volume %s; upgrade it first", to, volume.Name())
	}
	if api.KindOf(err) == api.KindOutOfScope || deps.IsNotFound(err) {
		return nil
	}
	return err
}
