package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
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
		p.paragraph("", fmt.Sprintf("%s from %s to %s: %s", cell(h.Guest), cell(m.Source.Host), cell(m.Destination.Host), migrationSummary(m)))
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
		rows = append(rows, row(t.At.Local().Format("2006-01-02 15:04:05.000"), stepLabel(t.Step), t.Detail))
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

// stepLabel returns the display name of a step. JSON keeps the stored value.
func stepLabel(step string) string {
	return cmp.Or(map[model.Step]string{
		model.StepAsked:       "requested",
		model.StepLent:        "shared",
		model.StepTaken:       "acquired",
		model.StepMoving:      "transferring",
		model.StepGone:        "stopped",
		model.StepNothingLent: "not shared",
		model.StepTakenBack:   "reverted",
		model.StepLeftOver:    "stale domain",
	}[model.Step(step)], step)
}

func switched(s api.HandoffStep) bool { return s.Step == string(model.StepSwitched) }

// migrationSummary describes the result of a migration. The destination's record takes precedence.
func migrationSummary(m api.Migration) string {
	source, destination := model.Step(m.Source.State), model.Step(m.Destination.State)
	switch {
	case m.Source.State == api.HandoffUnderWay || m.Destination.State == api.HandoffUnderWay:
		return "in progress"
	case destination == model.StepExclusive:
		return "completed"
	case source == model.StepExclusive:
		return "failed; the source holds the volumes exclusively again"
	case source == model.StepRefused || destination == model.StepRefused:
		return "refused; nothing was changed"
	case source == model.StepNothingLent || destination == model.StepNothingLent:
		return "only the definition was copied"
	case destination == model.StepReleased && slices.ContainsFunc(m.Destination.Steps, switched):
		return "completed; the guest has since stopped"
	case destination == model.StepReleased && source == model.StepReleased:
		return "ended; the guest has stopped on both hosts"
	case destination == model.StepReleased || destination == model.StepDenied:
		return "failed"
	}
	return "result unknown"
}
