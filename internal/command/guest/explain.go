package guest

import (
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

const unwritten = "whatever it has not written to its disks"

func (start) Explain(_ context.Context, d *command.Description, p startPlan) error {
	guest := command.GuestObject(p.Guest, p.UUID)
	d.Change(guest, api.PropertyState, command.StateOn(""), command.StateOn(p.Host))
	if len(p.Images) > 0 {
		d.Lose(guest, "its saved memory on "+strings.Join(p.Images, " and "))
	}
	return nil
}

func (stop) Explain(_ context.Context, d *command.Description, p stopPlan) error {
	if p.Host == "" {
		return nil
	}
	guest := command.GuestObject(p.Guest, p.UUID)
	d.Change(guest, api.PropertyState, command.StateOn(p.Host), command.StateOn(""))
	if p.Force {
		d.Lose(guest, unwritten)
	}
	return nil
}

func (k reboot) Explain(_ context.Context, d *command.Description, p rebootPlan) error {
	guest := command.GuestObject(p.Guest, p.UUID)
	d.Change(guest, api.PropertyState, command.StateOn(k.Host), "restarted on "+k.Host)
	if p.Force {
		d.Lose(guest, unwritten)
	}
	return nil
}
