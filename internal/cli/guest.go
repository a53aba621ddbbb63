package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

func (p *program) guestCommand() *cli.Command {
	return noun("guest", "Manage guests", slices.Concat([]*cli.Command{p.guestListCommand(), p.guestShowCommand()}, p.newGuestCommands(), []*cli.Command{
		p.guestStartCommand(),
		p.guestStopCommand(),
		p.guestRebootCommand(),
		p.guestConsoleCommand(),
		p.guestSetCommand(),
		p.guestMigrateCommand(),
		p.guestMoveCommand(),
		p.guestCloneCommand(),
		p.guestRenameCommand(),
		p.guestDeleteCommand(),
		p.guestAttachCommand(),
		p.guestDetachCommand(),
		p.guestHandoffCommand(),
		p.guestRegisterCommand(),
		p.guestUnregisterCommand(),
		p.guestResolveCommand(),
		p.guestResetStateCommand(),
	})...)
}

func (p *program) guestListCommand() *cli.Command {
	return spec{
		name:    "guest list",
		summary: "List guests and their volumes",
		text: "Lists the guests that run or hold volumes on this host, with one row per volume. CAN MIGRATE shows whether a " +
			"live migration is currently possible and, if not, why.",
		example: "virtlvm guest list",
		flags: []cli.Flag{
			boolFlag("cluster", "List each guest of the cluster once, with its state and host"),
			boolFlag("all", "List the running and defined guests of all hosts, with one row per host"),
			tagFlag("List the guests of the cluster that have `TAG`"),
		},
		run: func(c *cli.Context, _ []string) error {
			if c.Bool("cluster") || c.IsSet("tag") && !c.Bool("all") {
				return request(p, c, slow, func(d *client.Client, ctx context.Context) (api.ClusterGuests, error) {
					all, err := d.ClusterGuests(ctx)
					all.Guests = slices.DeleteFunc(all.Guests, func(g api.ClusterGuest) bool { return lacksTag(c, g.Tags) })
					return all, err
				}, p.clusterGuests)
			}
			if c.Bool("all") {
				return request(p, c, quick, func(d *client.Client, ctx context.Context) (api.GuestDirectory, error) {
					all, err := d.GuestDirectory(ctx)
					all.Guests = slices.DeleteFunc(all.Guests, func(g api.GuestEntry) bool { return lacksTag(c, g.Tags) })
					return all, err
				}, p.directory)
			}
			err := requestList(p, c, quick, "guests", (*client.Client).Guests, p.guests)
			if err == nil && p.width > 0 && !c.Bool("json") {
				p.paragraph("", "Add --cluster for stopped guests and those of other hosts.")
			}
			return err
		},
	}.command()
}

// lacksTag reports whether a guest lacks any of the tags of --tag.
func lacksTag(c *cli.Context, tags []string) bool {
	return slices.ContainsFunc(listOption(c, "tag"), func(tag string) bool { return !slices.Contains(tags, tag) })
}

func (p *program) guests(guests []api.Guest) error {
	var rows [][]string
	for _, g := range guests {
		disks := g.Volumes
		if len(disks) == 0 {
			disks = []api.GuestDisk{{}}
		}
		for _, d := range disks {
			rows = append(rows, []string{g.Name, g.State, identifier(g.PID), g.Job, d.Volume, d.Role, d.Phase, d.Wanted, d.Actual, g.Note, canMigrate(g)})
		}
	}
	return p.table("GUEST|STATE|PID|JOB|VOLUME|ROLE|PHASE|WANTED|ACTUAL|NOTE|CAN MIGRATE", rows)
}

func (p *program) directory(d api.GuestDirectory) error {
	p.warnUnreachable(d.Unreachable)
	return p.table("GUEST|HOST|ID|STATE|UUID|TAGS", collect(d.Guests, func(g api.GuestEntry) []string {
		return []string{g.Name, g.Host, identifier(g.ID), g.State, g.UUID, strings.Join(g.Tags, ",")}
	}))
}

func canMigrate(g api.Guest) string {
	if g.CanMigrate {
		return "yes"
	}
	return "no: " + strings.Join(g.CannotMigrate, "; ")
}
