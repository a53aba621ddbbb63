package cli

import (
	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

func (p *program) guestDeleteCommand() *cli.Command {
	job := guestJob{kind: api.KindGuestDelete, parallel: parallelRemovals, deletes: true, forStopped: true, annotate: noteBackups}
	job.arguments = func(c *cli.Context, guest string) (any, error) {
		return api.GuestDeleteArgs{Guest: guest, KeepVolumes: c.Bool("keep-volumes"), Discard: c.Bool("discard")}, nil
	}
	job.question = func(_ *cli.Context, guests string) string { return "Delete " + guests + "? This cannot be undone." }
	return p.forGuests(spec{
		name:    "guest delete",
		summary: "Delete stopped guests with their volumes and snapshots",
		text: "Removes the definition, NVRAM, TPM state and managed-save image on every host, the registration, the snapshots " +
			"and the volumes that only this guest uses, including those that its moves and restores have left. Backups, " +
			"detached and independent disks, those of other guests, templates, shareable and read-only volumes, files, and whatever " +
			"another guest or overlay needs are kept, and the result says why. If a disk is kept, so is the TPM state " +
			"that may unlock it, in /var/lib/virtlvm/kept-state. A host that is down removes its copy when it returns.\n\n" +
			"In a terminal, the command lists the volumes and the last backup, and asks first. " +
			"Several guests are always listed first. If the setting `zero-on-delete` applies, they " +
			"are erased before they are removed.",
		example: "virtlvm guest delete web1",
		flags: backgroundFlags(
			boolFlag("keep-volumes", "Keep all volumes, including the snapshot layers, as independent disks"),
			boolFlag("discard", "Zero and discard the volumes first, so that the storage can reclaim them"),
		),
	}, job)
}

// noteBackups adds to the plan of a deletion whether each guest has a backup.
func noteBackups(c *cli.Context, conn *client.Client, plan *api.CommandPlan) {
	var only string // the name of the only guest
	if len(plan.Guests) == 1 {
		only = plan.Guests[0].Guest
	}
	all, _ := briefly(c.Context, with(only, conn.ClusterGuestsOf))
	var uuid string
	if only != "" && len(all.Guests) == 1 {
		uuid = all.Guests[0].UUID
	}
	backups := readBackupRecords(c.Context, conn, uuid)
	var annotated []api.PlannedGuest
	for _, g := range plan.Guests {
		last := lastBackup{State: api.Unknown}
		if named := guestsNamed(all, g.Guest); len(named) == 1 {
			last = backups.last(named[0].UUID)
		}
		annotated = append(annotated, g, api.PlannedGuest{Guest: g.Guest, Reason: last.sentence()})
	}
	plan.Guests = annotated
}

// guestChangePlan prints the plan of a command that deletes or renames a guest.
func (p *program) guestChangePlan(plan api.CommandPlan) error {
	for _, g := range plan.Guests {
		p.paragraph("", cell("guest "+g.Guest+": "+g.Reason))
	}
	if len(plan.Volumes) == 0 {
		return nil
	}
	p.printf("\n")
	return p.table("VOLUME|DISK|ACTION|REASON", collect(plan.Volumes, func(v api.PlannedVolume) []string {
		return []string{v.Volume, v.Disk, plannedAction(v), v.Reason}
	}))
}
