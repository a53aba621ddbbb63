package backup

import (
	"context"
	"fmt"
	"strings"

	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/backups"
)

// explain lists the backups that a prune or deletion removes; the other commands have none.
func (directoryCommand) explain(_ context.Context, d *command.Description, p directoryPlan) error {
	for _, b := range p.backups {
		if !b.Keep {
			d.Lose(backups.Object(b.ID, p.UUID), fmt.Sprintf("the state of guest %s at %s", p.guest, backups.TimeOf(b.ID)))
		}
	}
	return nil
}

// explain cannot name the chains that expire, because only the job reads the remote.
func (k copier) explain(ctx context.Context, d *command.Description, p directoryPlan) error {
	stored, err := k.Policies().ReadIfListed(ctx)
	if err != nil {
		return err
	}
	settings := p.Copy.Settings
	settings.IDs = stored.Remotes[p.Remote].IDs
	if err := k.respectAliases(ctx, &settings); err != nil {
		return err
	}

	guest := command.GuestObject(p.guest, p.UUID)
	upload := "brought up to date from " + p.Dirs[0]
	if settings.NewChain {
		upload += ", with a new chain"
	}
	d.Change(guest, "copy in "+p.Remote, "", upload)
	if len(settings.Keep) > 0 {
		d.Change(guest, "older chains in "+p.Remote, "", "expire by the rules of policy "+strings.Join(settings.Copying, " and "))
	}
	return nil
}

func (excluder) explain(_ context.Context, d *command.Description, p excludePlan) error {
	guest := command.GuestObject(p.Guest, p.UUID)
	d.Change(guest, "disks that backups leave out", strings.Join(p.Old.Excluded, ", "), strings.Join(p.Excluded, ", "))
	return nil
}
