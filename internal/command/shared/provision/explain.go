package provision

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/guestdiff"
)

// Explain implements newvolumes.Producer. It adds the new guest to a description, and gives the warnings of ExplainStart.
func (k Base) Explain(ctx context.Context, d *command.Description, p Plan) error {
	if err := guestdiff.NewGuest(d, p.Name, []byte(p.Definition)); err != nil {
		return err
	}
	guest := command.GuestObject(p.Name, "")
	for _, disk := range p.Disks {
		change := d.Change(guest, "disk "+disk.Target, "", disk.Volume+", "+disk.method())
		change.Detail = api.FormatSize(disk.Size)
		disk.Seed.Explain(d, guest)
	}
	for _, medium := range []command.Target{p.OtherMedium, p.Medium} {
		d.Change(guest, "CD medium", "", medium.Name)
	}
	p.followUp().Explain(d)
	return k.ExplainStart(ctx, p.followUp(), p.UUID, p.VG, []byte(p.Definition))
}
