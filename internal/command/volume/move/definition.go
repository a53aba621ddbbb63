package move

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/rpc"
)

// definedAt returns the location and the <source> of a disk in a guest's definition on this host. The location is
// noGuest if the guest is not defined here.
func (k mover) definedAt(disk moveDisk, user diskUser, destID model.VolumeID) (diskAt, domain.Source, error) {
	definitions, err := k.Definitions()
	if err != nil {
		return "", domain.Source{}, refuse.Undetermined("cannot read the definition of guest %s: %v", user.Guest, err)
	}

	for _, dom := range definitions {
		if dom.Err != nil && dom.Name == user.Guest {
			return "", domain.Source{}, refuse.Undetermined("cannot read the definition of guest %s: %v", user.Guest, dom.Err)
		}
		if dom.UUID == user.UUID {
			status, source, err := k.observeDisk(dom, disk, user.Target, destID)
			return status.location, source, err
		}
	}
	return noGuest, domain.Source{}, nil
}

// checkDefinitions refuses a move of a disk if libvirt would not accept the definition that results.
func (k mover) checkDefinitions(ctx context.Context, disk moveDisk) error {
	for _, user := range disk.Users {
		defined, current, err := k.definedAt(disk, user, model.VolumeID{})
		if err != nil {
			return err
		}
		if defined != onSource {
			continue // the guest is transient, or the disk is not in its definition
		}
		before, err := k.Local().Document(user.Guest)
		if err != nil {
			return err
		}
		if domainedit.Unlabelled(before) {
			api.Warn(ctx, api.WarnOther, "", "the <seclabel> of guest %s forbids relabelling, so QEMU cannot open %s until you grant it access",
				user.Guest, disk.Dest)
		}

		after := rpc.ReplaceSources(before, user.Target, diskSource(current), rpc.DiskSource{Path: pathOf(disk.Dest), Format: disk.ToFormat})
		if err := k.Editor().Check(ctx, before, after); err != nil {
			return refuse.Unsupported("disk %s of guest %s cannot become the %s image %s: %v",
				user.Target, user.Guest, disk.ToFormat, disk.Dest, err)
		}
	}
	return nil
}

// diskSource converts the <source> of a definition to the form in which a redefinition matches it.
func diskSource(source domain.Source) rpc.DiskSource {
	if source.Pool != "" {
		return rpc.DiskSource{Pool: source.Pool, Volume: source.Volume}
	}
	return rpc.DiskSource{Path: source.Path}
}
