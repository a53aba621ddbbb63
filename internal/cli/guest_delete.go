package cli

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

func (p *program) guestDeleteCommand() *cli.Command {
	return spec{
		name:    "guest delete",
		args:    "GUEST",
		summary: "Delete a stopped guest with its volumes and snapshots",
		text: "Removes the definition, NVRAM, TPM state and managed-save image on every host, the registration, the snapshots " +
			"and the volumes that only this guest uses, including those that its moves and restores have left. Backups, " +
			"detached and independent disks, those of other guests, templates, shareable and read-only volumes, files, and whatever " +
			"another guest or overlay needs are kept, and the result says why. A host that is down removes its copy when it returns.\n\n" +
			"In a terminal, the command lists the volumes and asks first. If `zero_on_delete` in virtlvm.toml(5) applies, they " +
			"are erased before they are removed.",
		example: "virtlvm guest delete web1",
		flags: backgroundFlags(
			boolFlag("keep-volumes", "Keep all volumes, including the snapshot layers"),
			boolFlag("discard", "Zero and discard the volumes first, so that the storage can reclaim them"),
			yesFlag(),
		),
		run: func(c *cli.Context, args []string) (err error) {
			a := api.GuestDeleteArgs{Guest: args[0], KeepVolumes: c.Bool("keep-volumes"), Discard: c.Bool("discard")}
			if p.mayAsk(c) {
				if a.Confirmed, err = p.confirmDeletion(c, a); err != nil {
					return err
				}
			}
			return p.submit(c, api.KindGuestDelete, a)
		},
	}.command()
}

// confirmDeletion shows the plan and returns its digest if the user agrees.
func (p *program) confirmDeletion(c *cli.Context, a api.GuestDeleteArgs) (digest string, _ error) {
	encoded, _ := json.Marshal(a) // plain data
	conn, executor, done, err := connectOrigin(c)
	if err != nil {
		return "", err
	}
	defer done()
	plan, err := limited(c, slow, func(ctx context.Context) (api.CommandPlan, error) {
		return conn.Plan(ctx, api.CommandRequest{Kind: api.KindGuestDelete, Args: encoded, Executor: executor})
	})
	if err == nil {
		err = p.guestChangePlan(plan)
	}
	if err != nil {
		return "", err
	}
	if p.printf("\n"); !p.confirm(c, fmt.Sprintf("Delete guest %s? This cannot be undone.", a.Guest)) {
		return "", fmt.Errorf("cancelled; %s was not changed", a.Guest)
	}
	return plan.Digest, nil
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
		return []string{v.Volume, v.Disk, map[string]string{api.TierDelete: "delete", api.TierStays: "keep"}[v.Tier], v.Reason}
	}))
}
