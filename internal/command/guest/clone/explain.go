package clone

import (
	"context"
	"strings"

	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/guestdiff"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/membership"
)

func (k guestClone) Explain(ctx context.Context, d *command.Description, p plan) error {
	src, err := k.readSource(ctx, p.CloneArgs)
	if err != nil {
		return err
	}
	definition, err := p.definition(src)
	if err != nil {
		return err
	}

	original := "guest " + src.Name
	identity := src.UUID
	if src.snapshot != nil {
		original = "snapshot " + src.snapshot.Name + " of " + original
		identity = src.snapshot.Command
	}
	guest := command.GuestObject(p.Name, "")
	d.Change(guest, "origin", "", original).ID = identity
	if err := guestdiff.NewGuest(d, p.Name, definition); err != nil {
		return err
	}
	for _, disk := range p.Disks {
		content := "from " + disk.From
		if disk.isNewSeed() {
			content = disk.method()
		}
		d.Change(guest, "disk "+disk.Target, "", disk.To+", "+content)
	}
	if hosts := membership.KeptHosts(k.newGuest(p).Hosts, definition); len(hosts) > 0 {
		d.Change(guest, "allowed hosts", "", strings.Join(hosts, ", "))
	}
	p.Seed.Explain(d, guest)
	if p.HA || p.Start {
		p.followUp().Explain(d)
	}
	var vg string
	if p.HA { // such a guest has a disk
		vg = managedlv.VGOf(p.Disks[0].To)
	}
	return k.provision().ExplainStart(ctx, p.followUp(), p.UUID, vg, definition)
}
