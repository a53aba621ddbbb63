package guest

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// target is the name of a disk in a guest.
var target = regexp.MustCompile(`^(vd|sd|hd|xvd)[a-z]{1,2}$`)

// diskWith returns the disk of a configuration, which can be nil, that is the volume of a plan, or the zero value.
func (k guestAttach) diskWith(doc *domain.Domain, p *attachPlan) (domain.Disk, error) {
	if p.ID == (model.VolumeID{}) { // it is still to be created
		return domain.Disk{}, nil
	}
	for _, disk := range cmp.Or(doc, &domain.Domain{}).Disks {
		if at, err := k.GuestDisks().IsAt(disk.Source, p.Volume, p.ID); at || err != nil {
			return disk, err
		}
	}
	return domain.Disk{}, nil
}

// planRemainder compares the running guest and the definition with the request. If only one of them has the volume, the command
// adds it to the other one at the same target.
func (k guestAttach) planRemainder(p *attachPlan, s subject) error {
	live, err := k.diskWith(s.running, p)
	if err != nil {
		return err
	}
	defined, err := k.diskWith(s.defined, p)
	if err != nil {
		return err
	}

	isOnlyDefined := live.Target == "" && defined.Target != ""
	isOnlyLive := live.Target != "" && defined.Target == ""
	if p.Live && isOnlyDefined && p.canMirror(defined, s.running) {
		p.Target = defined.Target
		p.Config = false
	}
	if p.Config && isOnlyLive && p.canMirror(live, s.defined) {
		p.Target = live.Target
		p.Live = false
	}
	return nil
}

// canMirror reports whether the request allows a configuration to get a disk as the other configuration has it.
func (p attachPlan) canMirror(twin domain.Disk, lacking *domain.Domain) bool {
	if p.Target != "" && p.Target != twin.Target {
		return false
	}
	drive := driveOf(lacking, twin.Target)
	if twin.Device == deviceCDROM {
		isWanted := p.Target != "" || (p.CDROM && drive.Empty)
		return isCDDrive(drive) && isWanted
	}
	isFreeDiskSlot := twin.Drive() && drive.Target == ""
	changesBoth := p.Live && p.Config
	hasSameAccess := p.ReadOnly == (twin.Role == model.RoleReadOnly)
	allowsAccess := hasSameAccess || !changesBoth
	return isFreeDiskSlot && !p.CDROM && allowsAccess
}

// checkAbsent refuses a volume that is already where the command would add it.
func (k guestAttach) checkAbsent(p *attachPlan, s subject) error {
	for _, doc := range s.affected(p.Live, p.Config) {
		disk, err := k.diskWith(doc, p)
		if err != nil {
			return err
		}
		if disk.Target != "" {
			return refuse.InUse("guest %s already uses %s as disk %s", p.Guest, p.Volume, disk.Target)
		}
	}
	return nil
}

// planSlot chooses the bus, target and address of a disk.
func (k guestAttach) planSlot(p *attachPlan, s subject) error {
	if err := k.checkAbsent(p, s); err != nil {
		return err
	}
	prefix := domainedit.TargetPrefix(p.Bus)
	switch {
	case p.changesMedium() && p.Bus != "":
		return refuse.BadRequest("the medium is inserted into the existing CD drive %s; omit --bus", p.Target)
	case p.changesMedium():
		return nil
	case p.Bus != "" && prefix == "":
		return refuse.BadRequest("invalid bus %q; specify virtio, scsi, sata, ide or usb", p.Bus)
	case p.Target != "" && !target.MatchString(p.Target):
		return refuse.BadRequest("invalid disk target %q; specify a name such as vdb or sdb", p.Target)
	case p.Target != "" && !strings.HasPrefix(p.Target, prefix):
		return refuse.BadRequest("disk %s cannot be on the bus %s, whose targets begin with %s", p.Target, p.Bus, prefix)
	}
	h, err := s.hardware(k.Deps)
	if err != nil {
		return err
	}
	bus := cmp.Or(p.Bus, h.DiskBus(p.Target))
	if p.NewDrive {
		bus, err = p.busOfNewDrive(h)
		if err != nil {
			return err
		}
	}
	if err := k.planTarget(p, s, bus); err != nil {
		return err
	}
	p.Slot, err = h.Place(p.Target, bus)
	if err != nil {
		return refuse.Unsupported("cannot attach %s to guest %s: %v; specify another --bus", p.Volume, p.Guest, err)
	}
	if !p.Live {
		return nil
	}
	if err := h.CheckHotplug(p.Slot); err != nil {
		return noHotplug{refuse.Unsupported("cannot attach %s to the running guest %s: %v; attach it with --config and reboot the guest, "+
			"or specify another --bus for which the guest has a driver", p.Volume, p.Guest, err)}
	}
	return nil
}

// planTarget chooses a target that no other disk has, in the running guest or in the definition.
func (k guestAttach) planTarget(p *attachPlan, s subject, bus string) error {
	var taken []string
	for _, doc := range []*domain.Domain{s.running, s.defined} {
		twin, err := k.diskWith(doc, p)
		if err != nil {
			return err
		}
		if twin.Target != "" && twin.Target == p.Target && driveOf(s.affected(p.Live, p.Config)[0], p.Target).Target == "" {
			return nil
		}
		for _, drive := range cmp.Or(doc, &domain.Domain{}).Drives {
			taken = append(taken, drive.Target)
		}
	}
	if p.Target == "" {
		p.Target = domainedit.FreeTarget(bus, func(name string) bool { return slices.Contains(taken, name) || s.current.HasTarget(name) })
	}
	if slices.Contains(taken, p.Target) {
		return refuse.InUse("guest %s already has a disk %s; specify another --target", p.Guest, p.Target)
	}
	return nil
}
