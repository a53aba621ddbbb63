package guest

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/rpc"
)

const deviceCDROM = "cdrom"

// driveOf returns the drive with the given target, or the zero value.
func driveOf(doc *domain.Domain, target string) domain.Drive {
	for _, d := range doc.Drives {
		if d.Target == target {
			return d
		}
	}
	return domain.Drive{}
}

// planMedium decides whether the volume becomes the medium of a CD drive, and of which one.
func (k guestAttach) planMedium(ctx context.Context, p *attachPlan, s subject) (err error) {
	if p.Persistent && p.Live && p.Config && s.awaitsDrive(p.AttachArgs) {
		p.Live = false
		api.Warn(ctx, api.WarnPending, "", "the guest gets the CD drive and its medium with 'virtlvm guest reboot %s'", message.Quote(p.Guest))
	}
	docs := s.affected(p.Live, p.Config)
	if p.CDROM && p.Target == "" {
		if p.Target = emptyCDDrive(docs); p.Target == "" {
			return deps.InUse("guest %s has no empty CD drive; specify a drive with --target to replace its medium, "+
				"or add a drive with 'virtlvm guest set %s --add-cdrom'", p.Guest, api.Quote(p.Guest))
		}
	}
	drives := 0
	for _, doc := range docs {
		if driveOf(doc, p.Target).Device == deviceCDROM {
			drives++
		}
	}
	switch {
	case drives == 0 && p.CDROM:
		return deps.BadRequest("guest %s has no CD drive %s; 'virsh domblklist --details' lists its drives", p.Guest, p.Target)
	case drives == 0:
		return nil
	case drives < len(docs):
		return deps.BadRequest("CD drive %s is not in both the running guest %s and its definition; specify either --live or --config", p.Target, p.Guest)
	}
	p.CDROM, p.ReadOnly = true, true
	p.previousMedium = s.mediumIn(p.Target, p.Live, p.Config)
	if p.Config {
		p.PreviousDrive, err = k.Virt.Drive(ctx, p.UUID, p.Target, rpc.InDefinition)
	}
	return err
}

// awaitsDrive reports whether the CD drive for a request is only in the definition.
func (s subject) awaitsDrive(a api.AttachArgs) bool {
	if a.CDROM && a.Target == "" && emptyCDDrive(s.affected(true, true)) == "" {
		a.Target = emptyCDDrive(s.affected(false, true))
	}
	return driveOf(s.defined, a.Target).Device == deviceCDROM && driveOf(s.running, a.Target).Target == ""
}

// emptyCDDrive returns the first CD drive that is empty in every document, or "".
func emptyCDDrive(docs []*domain.Domain) string {
	for _, d := range docs[0].Drives {
		if d.Device == deviceCDROM && !slices.ContainsFunc(docs, func(doc *domain.Domain) bool { return !driveOf(doc, d.Target).Empty }) {
			return d.Target
		}
	}
	return ""
}

// changeMedium inserts a medium into the drive medium.Target, or ejects it if medium.Device is empty.
func changeMedium(ctx context.Context, d deps.Deps, uuid string, medium rpc.Disk, where rpc.Where) error {
	if where == rpc.InGuest {
		// The engine releases only volumes that it has seen in the running guest.
		if err := d.Engine.Settle(ctx, uuid); err != nil {
			d.Log.Warn("cannot reconcile a guest before changing its medium", "uuid", uuid, "err", err)
		}
	}
	element, err := d.Virt.Drive(ctx, uuid, medium.Target, where)
	if err != nil {
		return err
	}
	if element, err = rpc.WithMedium(element, medium); err != nil {
		return err
	}
	return d.Virt.UpdateDrive(ctx, uuid, element, where)
}

// add attaches the disk or inserts the medium.
func (k guestAttach) add(ctx context.Context, p attachPlan, where rpc.Where) error {
	if p.CDROM {
		return changeMedium(ctx, k.Deps, p.UUID, p.disk(), where)
	}
	return k.Virt.AttachDisk(ctx, p.UUID, p.disk(), where)
}

// restoreDefinition reverts add in the guest's definition.
func (k guestAttach) restoreDefinition(ctx context.Context, p attachPlan) error {
	if p.CDROM {
		return k.Virt.UpdateDrive(ctx, p.UUID, p.PreviousDrive, rpc.InDefinition)
	}
	return k.Virt.DetachDisk(ctx, p.UUID, p.disk(), rpc.InDefinition)
}

// remove detaches the disk or ejects the medium.
func (k guestDetach) remove(ctx context.Context, p detachPlan, where rpc.Where) error {
	if p.Eject {
		return changeMedium(ctx, k.Deps, p.UUID, rpc.Disk{Target: p.Target}, where)
	}
	return k.Virt.DetachDisk(ctx, p.UUID, p.disk(), where)
}
