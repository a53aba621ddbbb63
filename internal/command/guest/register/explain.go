package register

import (
	"cmp"
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/guestdiff"
	"virtlvm/internal/command/shared/membership"
	"virtlvm/internal/libvirt/gueststate"
)

func (register) explain(_ context.Context, d *command.Description, p membership.Plan) error {
	isRegistered := len(p.Disks) == 0
	if isRegistered {
		return nil
	}
	d.Change(command.GuestObject(p.Guest, p.UUID), "registration", "", "in "+p.RecordVG()).Detail = "every host defines it"
	return nil
}

func (k unregister) explain(_ context.Context, d *command.Description, p membership.Plan) error {
	guest := command.GuestObject(p.Guest, p.UUID)
	change := d.Change(guest, "registration", "in "+p.RecordVG(), "")
	if !p.Stranded {
		change.Detail = "only " + k.Host + " keeps its definition"
	}
	return nil
}

func (k resolve) explain(_ context.Context, d *command.Description, p membership.Plan) error {
	guest := command.GuestObject(p.Guest, p.UUID)
	kept := "the stored one"
	if p.Keep != "" {
		kept = "that of " + p.Keep
	}
	d.Change(guest, "definition", "disputed", kept)

	entry, isRegistered := k.Registry.Lookup(p.UUID)
	if !isRegistered || entry.Guest == nil {
		d.Lose(guest, "its definitions that differ from "+kept)
		return nil
	}
	stored := entry.Guest.Definition
	for _, conflict := range entry.Guest.Conflicts {
		if conflict.Host != p.Keep {
			d.Lose(command.Object{Name: guest.Name, ID: conflict.Digest}, "the edit from "+conflict.Host)
			continue
		}
		d.Lose(command.Object{Name: guest.Name, ID: stored.Digest}, "the stored definition, from "+cmp.Or(stored.Host, api.Unknown))
		if err := guestdiff.Definition(d, guest, []byte(stored.XML), []byte(conflict.XML)); err != nil {
			return err
		}
	}
	return nil
}

func (reset) explain(_ context.Context, d *command.Description, p membership.Plan) error {
	for _, name := range p.State {
		what := "its UEFI variables, with the boot entries and enrolled keys"
		if name == gueststate.TPM {
			what = "its TPM state, with the keys in it"
		}
		d.Lose(command.GuestObject(p.Guest, p.UUID), what)
	}
	return nil
}
