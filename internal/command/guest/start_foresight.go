package guest

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/refuse"
)

// foreseeRefusedImage gives a preview the hook's refusal of a managed-save image whose volumes another host has locked since the save.
func (k start) foreseeRefusedImage(ctx context.Context, p startPlan) error {
	if command.IsSubmitted(ctx) || p.Discard {
		return nil
	}
	dom, err := k.Local().Defined(p.Guest)
	tolerate.Log(ctx, "read the definition of a guest", err) // the hook decides
	if dom == nil || !dom.Saved {
		return nil
	}
	if entry, _ := k.Registry.Lookup(dom.UUID); entry.Guest != nil && entry.Guest.Run.SavedOn() != k.Host {
		return nil // the start removes an image that the record shows to be outdated
	}

	for _, disk := range dom.Disks {
		volume, isManaged, err := k.GuestDisks().VolumeOf(ctx, dom, disk)
		tolerate.Log(ctx, "find the volume of a disk", err) // the hook decides
		mustBeUnchanged := isManaged && disk.Role == model.RoleWritable && !volume.HasTag(model.TagAnyMemory)
		if !mustBeUnchanged || volume.LockLV != volume.ID.LV {
			continue
		}
		holder, err := k.Engine.LastHolder(ctx, volume)
		tolerate.Log(ctx, "read the last holder of a lock", err) // the hook decides
		if holder != "" && holder != k.Host {
			return refuse.InUse("cannot start guest %s on %s: %s has held %s since the guest was saved, and may have modified it; "+
				"if it was only read there, run %s to resume the guest, and otherwise boot it with %s", p.Guest, k.Host, holder, volume.Name(),
				api.Advise("lvchange --addtag %s %s", model.TagAnyMemory, volume.Name()),
				api.Advise("virtlvm guest start %s --discard-saved", p.Guest))
		}
	}
	return nil
}

// foreseeOutdatedDisks warns in a preview of the outdated volumes in this host's definition. That is no refusal, because the start first
// finishes an interrupted command, and installs the newest definition of a registered guest.
func (k start) foreseeOutdatedDisks(ctx context.Context, p startPlan) {
	if command.IsSubmitted(ctx) || k.Registry.Registered(p.UUID) {
		return
	}
	dom, err := k.Local().Defined(p.Guest)
	tolerate.Log(ctx, "read the definition of a guest", err) // the hook decides
	if dom == nil {
		return
	}
	for _, disk := range dom.Disks {
		volume, isManaged, err := k.GuestDisks().VolumeOf(ctx, dom, disk)
		tolerate.Log(ctx, "find the volume of a disk", err) // the hook decides
		isOutdated := volume.HasTag(model.TagSuperseded) || volume.HasTag(model.TagFrozen)
		if isManaged && disk.Role == model.RoleWritable && isOutdated {
			api.Warn(ctx, api.WarnLeftover, k.Host, "on %s, disk %s is the outdated volume %s, so the start is refused there unless an "+
				"interrupted command accounts for it; see %s", k.Host, disk.Target, volume.Name(), api.Advise("virtlvm guest show %s", p.Guest))
		}
	}
}
