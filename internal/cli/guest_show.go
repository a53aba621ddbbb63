package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/client"
)

func (p *program) guestShowCommand() *cli.Command {
	return spec{
		name:    "guest show",
		args:    "GUEST",
		summary: "Show details of a guest",
		text: "Shows where a guest runs or is defined, its uptime, addresses, settings, automatic restart, snapshots, last backup and " +
			"disks, and its latest entries in the log. " +
			"For a guest on this host, also shows whether it can migrate, and any lock that is changing.\n\n" +
			"It names the settings that await a reboot, the disks that differ from the definition, and the volumes that moves, " +
			"restores and reverts have left. It shows the progress of an import or restore that continues while the guest runs.",
		example: "virtlvm guest show vm1",
		run: func(c *cli.Context, args []string) error {
			return request(p, c, quick, func(d *client.Client, ctx context.Context) (guestDetails, error) {
				ctx = client.ForDisplay(ctx)
				g, err := findGuest(ctx, d, args[0])
				if err == nil {
					g.complete(ctx, d)
				}
				return g, err
			}, p.guest)
		},
	}.command()
}

func (p *program) guest(g guestDetails) error {
	p.field("guest", g.Name)
	p.field("uuid", g.UUID)
	p.field("state", g.State)
	if !g.RunningSince.IsZero() {
		p.field("uptime", api.FormatAge(time.Since(g.RunningSince))+", since "+stamp(g.RunningSince))
	}
	for _, e := range g.Hosts {
		p.field("host", cell(e.Host)+" ("+e.State+after(", ID ", identifier(e.ID))+")")
	}
	for _, host := range g.Unreachable {
		p.field("host", host+" (unknown)")
	}
	for _, a := range g.Addresses {
		p.field("address", a.Address+after("/", identifier(a.Prefix))+" ("+cell(cmp.Or(a.Interface, a.MAC, a.Source))+")")
	}
	if g.Settings != nil {
		p.settings(*g.Settings)
	}
	p.driveTemplates(g.Drives)
	p.rules(g)
	p.protection(g)
	p.copies(g.Drives)
	if g.Job != "" && g.Job != "none" {
		p.field("job", g.Job)
	}
	if g.local {
		p.field("migration", cmp.Or(after("not possible: ", strings.Join(g.CannotMigrate, "; ")), "possible"))
	}
	for _, e := range g.Hosts {
		for _, change := range e.DiskChanges {
			p.field("changed", change)
		}
	}
	for _, l := range g.Leftovers {
		p.field("leftover", fmt.Sprintf("%s, %s (%s)", l.Volume, api.FormatSize(l.Size), l.Reason))
	}
	for _, problem := range g.Problems {
		p.field("problem", problem)
	}
	if g.Note != "" && (g.local || g.unknown["disks"]) {
		p.field("note", g.Note)
	}
	for _, v := range g.Volumes {
		if v.Wanted != v.Actual || v.Phase != string(model.PhaseHeld) || g.unknown["disks"] {
			p.field("lock", fmt.Sprintf("%s is %s, and should be %s (%s, %s)",
				v.Volume, p.lockMode(v.Actual), p.lockMode(v.Wanted), v.Role, v.Phase))
		}
	}
	if err := p.drives(g.Drives); err != nil || len(g.Log) == 0 {
		return err
	}
	p.printf("\n")
	return p.logEntries(g.Log)
}

func (p *program) drives(drives []api.GuestDrive) error {
	if len(drives) == 0 {
		return nil
	}
	size := func(n int64) string {
		if n == 0 {
			return ""
		}
		return api.FormatSize(n)
	}
	p.printf("\n")
	return p.table("DISK|TYPE|SOURCE|FORMAT|SIZE|ALLOCATED|USED", collect(drives, func(d api.GuestDrive) []string {
		if d.Encrypted {
			d.Format += ", encrypted"
		}
		return []string{d.Target, d.Device, d.Source, d.Format, size(d.Size), size(d.Allocated), size(d.Used)}
	}))
}

// rules prints the placement rules of a guest, and those that it breaks.
func (p *program) rules(g guestDetails) {
	if len(g.Rules.Hosts) > 0 {
		p.field("allowed", strings.Join(g.Rules.Hosts, ", "))
	}
	if g.Rules.Apart != "" {
		p.field("apart", g.Rules.Apart)
	}
	if g.Rules.Together != "" {
		p.field("together", g.Rules.Together)
	}
	for _, breach := range g.BrokenRules {
		p.field("problem", breach)
	}
}

// protection prints what protects a guest against the loss of its host or its data.
func (p *program) protection(g guestDetails) {
	field := func(part, value, otherwise string) {
		if g.unknown[part] {
			otherwise = api.Unknown
		}
		p.field(part, cmp.Or(value, otherwise))
	}
	switch ha := g.HA; {
	case ha != nil:
		p.field("HA", fmt.Sprint(ha.State, ", priority ", ha.Priority, after("; ", ha.Detail)))
	case g.Registered:
		p.field("HA", "off")
	default:
		field("HA", "", "off, and not registered")
	}
	field("snapshots", list(collect(g.Snapshots, func(s api.GuestSnapshot) string { return s.Name })), "none")
	field("backup", stamp(g.LastBackup), "none")
	for _, s := range g.Backups {
		p.field("policy", s.Policy+" is "+s.State+after(": ", s.Problem))
	}
}
