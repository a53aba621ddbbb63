package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

func (p *program) vgSpaceCommand() *cli.Command {
	return spec{
		name:    "vg space",
		args:    "[VG]",
		summary: "Show what the volume groups hold, and what can be freed",
		text: "Divides the used space into the current disks of guests, their snapshots, templates, the leftovers of moves and " +
			"restores, and volumes that no guest has. OTHER is leases, records and incomplete volumes. It then lists the commands " +
			"that free space, the largest gain first. The gains are estimates.\n\n" +
			"--by instead sums the volumes of each guest, or of the guests with each tag. OTHER is then leftovers and detached disks. " +
			"A guest counts under each of its tags, and a template under none.",
		example: "virtlvm vg space --by tag",
		flags:   []cli.Flag{valueFlag("by", "Sum the space by `GROUPING`: guest or tag", "")},
		run: func(c *cli.Context, args []string) error {
			if c.IsSet("by") {
				return p.spaceBy(c, optional(args))
			}
			return requestList(p, c, slow, "volume groups", func(conn *client.Client, ctx context.Context) ([]api.VGSpace, error) {
				all, err := conn.Space(ctx)
				if err != nil || optional(args) == "" {
					return all, err
				}
				all = slices.DeleteFunc(all, func(s api.VGSpace) bool { return s.VG != args[0] })
				if len(all) == 0 {
					return nil, notFound("there is no managed volume group %q; see `virtlvm vg list`", args[0])
				}
				return all, nil
			}, p.space)
		},
	}.command()
}

func (p *program) space(all []api.VGSpace) error {
	err := p.table("VG|SIZE|FREE|DISKS|SNAPSHOTS|TEMPLATES?|LEFTOVERS|UNATTACHED|OTHER?", collect(all, func(s api.VGSpace) []string {
		sizes := []int64{s.Size, s.Free, s.Disks, s.Snapshots, s.Templates, s.Leftovers, s.Unattached, s.Other}
		return append([]string{s.VG}, collect(sizes, shortSize)...)
	}))
	if err != nil {
		return err
	}
	if problem := all[0].Problem; problem != "" {
		p.paragraph("warning: ", "OTHER may include unattached volumes: "+problem)
	}

	gains := slices.Concat(collect(all, func(s api.VGSpace) []api.SpaceGain { return s.Gains })...)
	slices.SortStableFunc(gains, func(a, b api.SpaceGain) int { return cmp.Compare(b.Bytes, a.Bytes) })
	rows := collect(gains, func(gain api.SpaceGain) []string { return []string{shortSize(gain.Bytes), gain.Command, gain.What} })
	p.printf("\n")
	if len(rows) == 0 {
		p.printf("nothing to free\n")
		return nil
	}
	return p.table("GAIN|COMMAND|WHAT", rows)
}

func (p *program) volumePruneCommand() *cli.Command {
	return spec{
		name:    "volume prune",
		args:    "[VG]",
		summary: "Delete the leftovers of moves and restores",
		text: "Deletes the volumes that a move, restore or commit has superseded, and the incomplete copies of failed ones, in all " +
			"volume groups or in VG. It keeps a leftover that a guest, snapshot or overlay needs, and one whose disk has no other " +
			"volume. It never deletes an unattached disk. A restore cannot be undone without its leftovers.\n\n" +
			"The command first prints its plan, and in a terminal it asks. It needs no free space.",
		example: "virtlvm volume prune --plan",
		flags:   backgroundFlags(valueFlag("guest", "Delete only the leftovers of `GUEST`", ""), yesFlag()),
		run: func(c *cli.Context, args []string) error {
			if slices.Contains(args, "") || (c.IsSet("guest") && c.String("guest") == "") {
				return misuse(c, "VG and GUEST must not be empty")
			}
			a := api.PruneArgs{VG: optional(args), Guest: c.String("guest")}
			return p.submitReviewed(c, api.KindVolumePrune, a, review{
				isAnnounced: !c.Bool("json"),
				isNeedless:  func(plan api.CommandPlan) bool { return countDeleted(plan) == 0 },
				question: func(plan api.CommandPlan) question {
					if countDeleted(plan) == 0 {
						return question{}
					}
					return question{text: fmt.Sprintf("Delete these volumes (%d)? Their old data will be lost.", countDeleted(plan))}
				},
			})
		},
	}.command()
}

func countDeleted(plan api.CommandPlan) int {
	return len(slices.DeleteFunc(slices.Clone(plan.Volumes), func(v api.PlannedVolume) bool { return v.Tier != api.TierDelete }))
}

func (p *program) leftoverPlan(plan api.CommandPlan) error {
	if len(plan.Volumes) == 0 {
		p.printf("no leftovers\n")
		return nil
	}
	return p.table("VOLUME|GUEST|ACTION|REASON", collect(plan.Volumes, func(v api.PlannedVolume) []string {
		return []string{v.Volume, v.Guest, plannedAction(v), v.Reason}
	}))
}

func plannedAction(v api.PlannedVolume) string {
	if v.Tier == api.TierDelete {
		return "delete"
	}
	return "keep"
}
