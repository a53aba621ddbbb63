package move

import (
	"context"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/rpc"
)

// replaceVolume switches to the copy of a volume that is no guest's own disk, such as a template or a medium. It fails
// if that leaves a guest on a reachable host unable to start.
func (k mover) replaceVolume(ctx context.Context, work activation.Owner, reloc *relocation) (notes []string, err error) {
	subject := *reloc.lastImage()
	src, err := k.Engine.Lookup(ctx, subject.Volume)
	if err != nil {
		return nil, err
	}
	content, err := k.describeReplaceable(ctx, src)
	if err != nil {
		return nil, err
	}

	copies := map[string]model.Volume{}
	if err := k.adoptImages(ctx, work, reloc, reloc.Images, copies); err != nil {
		return nil, err
	}
	if err := k.retire(ctx, work, src); err != nil {
		return nil, err
	}

	replacement := copies[managedlv.Device(subject.Volume)]
	if len(content.Uses) == 0 || replacement.HasTag(model.TagSuperseded) {
		return nil, nil
	}

	// The backing chain is declared first, because a repetition finds the guests by the source.
	if len(reloc.Backing) > 0 {
		if _, err := k.Declarations().Redeclare(ctx, work.Key, src, reloc.Backing); err != nil {
			return nil, err
		}
	}
	var defined redefinition
	disk := moveDisk{Volume: subject.Volume, SourceID: subject.ID, Dest: subject.Dest, Format: subject.Format, ToFormat: subject.Format}
	if err := k.redefineAll(ctx, work.Key, disk, &defined); err != nil {
		return nil, err
	}

	for _, use := range content.Uses {
		if use.Host != k.Host {
			continue
		}
		guestWork := activation.Owner{Key: work.Key, Guest: use.UUID}
		if err := k.exchangeVolume(ctx, guestWork, use, subject, replacement); err != nil {
			api.Warn(ctx, api.WarnNotUpdated, k.Host, "guest %s still refers to %s: %v", use.Guest, subject.Volume, err)
		}
	}

	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if defined.failed {
		return nil, fmt.Errorf("%s was copied to %s, but not every definition could be updated; %s",
			subject.Volume, subject.Dest, strings.Join(defined.notes, "; "))
	}
	return defined.notes, nil
}

// exchangeVolume updates a guest's snapshots or, if it is running, the medium in its drive. QEMU cannot exchange any other
// read-only disk.
func (k mover) exchangeVolume(ctx context.Context, work activation.Owner, use api.VolumeUse, img image, replacement model.Volume) error {
	oldPath := managedlv.Device(img.Volume)
	if !use.Running {
		return k.updateTree(ctx, work, use.UUID, map[string]model.Volume{oldPath: replacement})
	}

	drive, err := k.Virt.Drive(ctx, use.UUID, use.Target, rpc.InGuest)
	if err != nil {
		return err
	}

	// The guest cannot share the command's holds, so they are replaced by one on its behalf.
	if err := k.Engine.ReleaseHolds(ctx, work.Key); err != nil {
		return err
	}
	if _, err := k.Engine.Acquire(ctx, work, img.Dest, model.RoleReadOnly); err != nil {
		return err
	}

	newDrive := strings.Replace(drive, oldPath, managedlv.Device(img.Dest), 1)
	if err := k.Virt.UpdateDrive(ctx, use.UUID, newDrive, rpc.InGuest); err != nil {
		return err
	}
	return k.Engine.SyncHolds(ctx, use.UUID)
}
