package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/client"
	"virtlvm/internal/config/parse"
)

func (p *program) guestHandoffCommand() *cli.Command {
	return spec{
		name:    "guest handoff",
		args:    "GUEST",
		summary: "Show the steps of a guest's live migration",
		text: "Shows the current and the most recent migration from or to this host, as recorded by the source and the " +
			"destination. Each host reports times by its own clock.",
		example:  "virtlvm guest handoff vm1",
		verbatim: true,
		run: func(c *cli.Context, args []string) (err error) {
			guest := args[0]
			if uuid, _ := parse.UUID(guest); uuid != guest { // the daemon finds a UUID even after a rename
				if guest, err = resolveGuest(c, guest); err != nil {
					return err
				}
			}
			return request(p, c, quick, func(d *client.Client, ctx context.Context) (api.GuestHandoff, error) {
				return d.Handoff(ctx, guest)
			}, p.handoff)
		},
	}.command()
}

func (p *program) handoff(h api.GuestHandoff) error {
	for i, m := range h.Migrations {
		if i > 0 {
			p.printf("\n")
		}
		p.paragraph("", fmt.Sprintf("%s from %s to %s: %s", cell(h.Guest), cell(m.Source.Host), cell(m.Destination.Host), m.Summary))
		rows := sideRows(model.SideSource, m.Source)
		rows = append(rows, sideRows(model.SideDestination, m.Destination)...)
		if err := p.table("SIDE|HOST|TIME|STEP|DETAIL", rows); err != nil {
			return err
		}
	}
	return nil
}

func sideRows(side model.HandoffSide, s api.HandoffSide) [][]string {
	row := func(when, step, detail string) []string { return []string{string(side), s.Host, when, step, detail} }
	var rows [][]string
	for _, t := range s.Steps {
		rows = append(rows, row(t.At.Local().Format("2006-01-02 15:04:05.000"), t.Label, t.Detail))
	}
	switch s.State {
	case api.HandoffUnknown:
		rows = append(rows, row("", s.State, s.Problem))
	case api.HandoffUnseen:
		rows = append(rows, row("", s.State, "virtlvmd was not running at the time, or has not observed the result yet"))
	}
	if s.Ahead.Abs() > time.Second {
		way := "ahead of"
		if s.Ahead < 0 {
			way = "behind"
		}
		rows = append(rows, row("", "", fmt.Sprintf("this host's clock is %s %s the other's", duration(s.Ahead.Abs()), way)))
	}
	return rows
}
