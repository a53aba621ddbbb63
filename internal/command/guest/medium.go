package guest

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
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
	changesBoth := p.Live && p.Config
	if p.Persistent && changesBoth && s.awaitsDrive(p.AttachArgs) {
		p.Live = false
		api.Warn(ctx, api.WarnPending, "", "the guest gets the CD drive and its medium with %s",
			api.Advise("virtlvm guest reboot %s", p.Guest))
	}
	docs := s.affected(p.Live, p.Config)
	if p.CDROM && p.Target == "" {
		if !slices.ContainsFunc(docs, hasCDDrive) {
			p.NewDrive = true
			p.ReadOnly = true
			return nil
		}
		p.Target = emptyCDDrive(docs)
		if p.Target == "" {
			return noEmptyDrive(p.Guest, docs)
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
		return refuse.BadRequest("guest %s has no CD drive %s; %s lists its drives",
			p.Guest, p.Target, api.Advise("virsh domblklist --details"))
	case drives == 0:
		return nil
	case drives < len(docs):
		return refuse.BadRequest("CD drive %s is not in both the running guest %s and its definition; "+
			"specify either --live or --config", p.Target, p.Guest)
	}
	p.CDROM = true
	p.ReadOnly = true
	p.previousMedium = s.mediumIn(p.Target, p.Live, p.Config)
	if p.Config {
		p.PreviousDrive, err = k.Virt.Drive(ctx, p.UUID, p.Target, rpc.InDefinition)
	}
	return err
}

func isCDDrive(drive domain.Drive) bool { return drive.Device == deviceCDROM }

func hasCDDrive(doc *domain.Domain) bool { return slices.ContainsFunc(doc.Drives, isCDDrive) }

// noEmptyDrive names a drive whose medium the same request could replace.
func noEmptyDrive(guest string, docs []*domain.Domain) error {
	for _, drive := range docs[0].Drives {
		lacksDrive := func(doc *domain.Domain) bool { return !isCDDrive(driveOf(doc, drive.Target)) }
		if !slices.ContainsFunc(docs, lacksDrive) {
			return refuse.InUse("guest %s has no empty CD drive; to replace the medium in drive %s, add --target %[2]s", guest, drive.Target)
		}
	}
	return refuse.BadRequest("guest %s has no empty CD drive that is both in the running guest and in its definition; "+
		"specify either --live or --config", guest)
}

// busOfNewDrive chooses SCSI for a running guest, because the chipset's own buses cannot hot-plug, and USB presents a hard disk.
func (p attachPlan) busOfNewDrive(h *domainedit.Hardware) (string, error) {
	switch {
	case p.Bus == domainedit.Virtio || p.Bus == domainedit.USB:
		return "", refuse.BadRequest("a CD drive cannot be on the bus %s; omit --bus", p.Bus)
	case p.Bus != "":
		return p.Bus, nil
	case !p.Live:
		return h.CDBus(), nil
	case !h.HasVirtioDriver():
		return "", noHotplug{refuse.Unsupported("guest %s has no CD drive, and may lack the driver for one that can be hot-plugged; "+
			"repeat the command with --config, then run %s", p.Guest, api.Advise("virtlvm guest reboot %s", p.Guest))}
	}
	return domainedit.SCSI, nil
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
		isTaken := func(doc *domain.Domain) bool { return !driveOf(doc, d.Target).Empty }
		if isCDDrive(d) && !slices.ContainsFunc(docs, isTaken) {
			return d.Target
		}
	}
	return ""
}
