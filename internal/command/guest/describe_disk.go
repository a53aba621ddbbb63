package guest

import (
	"cmp"
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

func (guestAttach) explain(_ context.Context, d *command.Description, p attachPlan) error {
	content := p.Volume
	if p.ReadOnly && !p.CDROM {
		content += ", read-only"
	}
	drive := nameOfDrive(p.Target, p.CDROM) + period(p.Live, p.Config, p.isRunning)
	d.Change(command.GuestObject(p.Guest, p.UUID), drive, p.previousMedium, content)
	return nil
}

func (guestDetach) explain(_ context.Context, d *command.Description, p detachPlan) error {
	if p.Defined == nil {
		p.describeRemoval(d, period(p.Live, p.Config, p.isRunning))
		return nil
	}
	p.describeRemoval(d, inRunningGuest)
	p.inDefinition().describeRemoval(d, inDefinition)
	return nil
}

func (p detachPlan) describeRemoval(d *command.Description, where string) {
	change := d.Change(command.GuestObject(p.Guest, p.UUID), nameOfDrive(p.Target, p.Eject)+where, cmp.Or(p.Volume, "a medium"), "")
	if p.Volume != "" {
		change.Detail = "the volume is kept"
	}
}

func (addDisk) explain(_ context.Context, d *command.Description, p addDiskPlan) error {
	content := "a new thin volume of " + api.FormatSize(p.Create.Size)
	if p.Create.Secret != "" {
		content += ", encrypted"
	}
	change := d.Change(command.GuestObject(p.Attach.Guest, p.Create.Owner), nameOfDrive(p.Attach.Target, false), "", content)
	change.Detail = p.Create.Volume
	return nil
}

func nameOfDrive(target string, isCD bool) string {
	if isCD {
		return "CD drive " + target
	}
	return "disk " + target
}

// These follow the name of a drive.
const (
	inRunningGuest = ", in the running guest"
	inDefinition   = ", in the definition"
)

// period qualifies a change that only the running guest gets, or only its definition.
func period(live, config, isRunning bool) string {
	switch {
	case !config:
		return inRunningGuest
	case !live && isRunning:
		return inDefinition
	}
	return ""
}

// mediumIn returns what is in a CD drive, or "".
func (s subject) mediumIn(target string, live, config bool) string {
	for _, disk := range s.affected(live, config)[0].Disks {
		if disk.Target == target {
			return cmp.Or(strings.TrimPrefix(disk.Source.Path, "/dev/"), "a medium")
		}
	}
	return ""
}
