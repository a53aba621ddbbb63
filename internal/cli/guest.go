package cli

import (
	"context"
	"fmt"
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
		p.guestPauseCommand(),
		p.guestResumeCommand(),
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
		summary: "List the guests of this host with their locks",
		text: "Lists the guests that run or hold volumes on this host, with one row per volume. CAN MIGRATE shows whether a " +
			"live migration is currently possible and, if not, why. For all guests of the cluster, see `virtlvm list`.",
		example: "virtlvm guest list",
		flags: []cli.Flag{
			boolFlag("cluster", "List each guest of the cluster once, with its state and host"),
			boolFlag("all", "List the running and defined guests of all hosts, with one row per host"),
			tagFilterFlag("List, of the whole cluster,"),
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
			return p.localGuests(c)
		},
	}.command()
}

// localGuests points to the list of the cluster in a terminal, and wherever its own list is empty.
func (p *program) localGuests(c *cli.Context) error {
	const hint = "Only the guests that run on this host are listed. For all guests, run `virtlvm list`, or add --cluster."
	guests, err := ask(c, quick, (*client.Client).Guests)
	if err != nil {
		return err
	}
	return show(p, c, append([]api.Guest{}, guests...), func(guests []api.Guest) error {
		if len(guests) == 0 {
			p.printf("no guests\n")
		} else if err := p.guests(guests); err != nil {
			return err
		}
		if p.width > 0 {
			p.paragraph("", hint)
		} else if len(guests) == 0 {
			fmt.Fprintln(c.App.ErrWriter, hint)
		}
		return nil
	})
}

// lacksTag reports whether a guest lacks any of the tags of --tag.
func lacksTag(c *cli.Context, tags []string) bool { return !hasAllTags(tags, listOption(c, "tag")) }

func (p *program) guests(guests []api.Guest) error {
	var rows [][]string
	for _, g := range guests {
		disks := g.Volumes
		if len(disks) == 0 {
			disks = []api.GuestDisk{{}}
		}
		for _, d := range disks {
			rows = append(rows, []string{
				g.Name, g.State, identifier(g.PID), g.Job, d.Volume, d.Role, d.Phase, p.lockMode(d.Wanted), p.lockMode(d.Actual),
				g.Note, canMigrate(g),
			})
		}
	}
	return p.table("GUEST|STATE|PID??|JOB?|VOLUME|ROLE?|PHASE??|WANTED|ACTUAL|NOTE|CAN MIGRATE", rows)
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
