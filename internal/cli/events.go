package cli

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

func (p *program) eventsCommand() *cli.Command {
	return spec{
		name:    "events",
		summary: "List or follow state changes of commands",
		text: "Lists the state changes of all commands, oldest first. To resume without missing events, pass the last event " +
			"ID to --after. With --follow and --json, each event is one line.",
		example: "virtlvm events --follow",
		flags: []cli.Flag{
			boolFlag("follow", "Print new events until interrupted"),
			&cli.Int64Flag{Name: "after", Usage: "Start after the event with the ID `EVENT`", Value: -1, DefaultText: "the most recent events"},
			limitFlag(),
		},
		run: func(c *cli.Context, _ []string) error {
			if c.Bool("follow") {
				return p.follow(c)
			}
			return requestList(p, c, quick, "events", func(d *client.Client, ctx context.Context) ([]api.Event, error) {
				return d.Events(ctx, c.Int64("after"), c.Int("limit"))
			}, func(events []api.Event) error {
				return p.table("EVENT??|TIME|COMMAND|KIND|TARGETS?|FROM??|TO|CAUSE", collect(events, eventRow))
			})
		},
	}.command()
}

func eventRow(e api.Event) []string {
	from := e.From
	if e.From == e.To {
		from = "" // a note without a state change
	}
	return []string{number(e.ID), stamp(e.Time), number(e.Command), e.Kind, list(e.Targets), from, e.To, e.Cause}
}

func (p *program) follow(c *cli.Context) error {
	conn, done, err := connect(c)
	if err != nil {
		return err
	}
	defer done()
	err = conn.Follow(c.Context, c.Int64("after"), func(e api.Event) error {
		if c.Bool("json") {
			data, err := json.Marshal(e)
			if err != nil {
				return err
			}
			p.printf("%s\n", data)
		} else {
			p.paragraph(fmt.Sprintf("%-8d ", e.ID), fmt.Sprintf("%s  command %d  %s  %s  %s -> %s%s", stamp(e.Time), e.Command, cell(e.Kind), cell(list(e.Targets)), cell(e.From), cell(e.To), after("  ", cell(e.Cause))))
		}
		return p.out.Flush()
	})
	if c.Err() != nil { // interrupted by the user
		return nil
	}
	return err
}
