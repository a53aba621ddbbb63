package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/client"
	"virtlvm/internal/config/parse"
)

func (p *program) commandListCommand() *cli.Command {
	return spec{
		name:    "command list",
		summary: "List the commands in the journal",
		text: "Lists the submitted commands with their cause and result, newest first. With --all, --state or --json, also lists " +
			"the steps that commands, libvirt and `virtlvm volume activate` cause, such as LVM commands and queries.",
		example: "virtlvm command list --state open --since 2h",
		flags: []cli.Flag{
			limitFlag(),
			boolFlag("all", "Also show the steps"),
			&cli.StringSliceFlag{Name: "state", Usage: "Show only commands in `STATE`, such as failed, or open for all unfinished ones; can be repeated"},
			valueFlag("since", "Show only commands since `TIME`: a duration such as 7d, a date, or a date and time", ""),
			verboseFlag(),
		},
		run: func(c *cli.Context, _ []string) error {
			filter, err := commandFilter(c)
			if err != nil {
				return err
			}
			return requestList(p, c, quick, "commands", func(d *client.Client, ctx context.Context) ([]api.Command, error) {
				return d.Commands(ctx, filter)
			}, func(commands []api.Command) error {
				if p.concise(c) && !c.Bool("all") {
					return p.table("ID|CREATED|STATE|KIND|TARGETS?|RESULT", collect(commands, conciseCommandRow))
				}
				return p.commandList(commands)
			})
		},
	}.command()
}

// stateNames lists the values of --state.
func stateNames() []string {
	return append([]string{api.StateOpen}, collect(model.CommandStates(), func(s model.CommandState) string { return strings.ToLower(string(s)) })...)
}

func commandFilter(c *cli.Context) (filter api.CommandFilter, err error) {
	filter = api.CommandFilter{Limit: c.Int("limit"), States: c.StringSlice("state")}
	filter.Submitted = !c.Bool("all") && !c.Bool("json") && len(filter.States) == 0
	for _, state := range filter.States {
		if !slices.Contains(stateNames(), strings.ToLower(state)) {
			return filter, usageError("invalid state %q; specify one of: %s", state, strings.Join(stateNames(), ", "))
		}
	}
	if text := c.String("since"); text != "" {
		period, err := parse.Time(text, time.Now())
		if err != nil {
			return filter, usageError("--since: %v", err)
		}
		filter.Since = period.Start
	}
	return filter, nil
}

func (p *program) commandList(commands []api.Command) error {
	rows := make([][]string, 0, len(commands))
	for _, c := range commands {
		rows = append(rows, []string{
			number(c.ID), stamp(c.Created), c.State, c.Kind, list(c.Targets), c.Cause, elapsed(c), exit(c), result(c),
		})
	}
	return p.table("ID|CREATED|STATE|KIND|TARGETS|CAUSE|DURATION|EXIT|RESULT", rows)
}

// conciseCommandRow has no states of the journal.
func conciseCommandRow(c api.Command) []string {
	text := cmp.Or(c.Error, c.Outcome, activity(c), progress(c.Progress, time.Now()), c.Why)
	return []string{number(c.ID), stamp(c.Created), plainState(c), c.Kind, list(c.Targets), text}
}

func plainState(c api.Command) string {
	switch state := model.CommandState(c.State); {
	case state == model.StateReconcileSkip:
		return "unresolved"
	case slices.Contains(unknownStates, state):
		return api.Unknown
	case !state.Final():
		return "running"
	case c.Error != "" || state == model.StateFailed:
		return "failed"
	}
	return "done"
}

func elapsed(c api.Command) string {
	if c.Finished.IsZero() {
		return ""
	}
	return duration(c.Finished.Sub(c.Created))
}

// exit returns the exit code of a step's program, or "".
func exit(c api.Command) string {
	isStep := c.Side == ""
	if !isStep || c.ExitCode < 0 || c.Finished.IsZero() {
		return ""
	}
	return number(c.ExitCode)
}

// result returns the error, the outcome or the progress of a command.
func result(c api.Command) string {
	switch {
	case c.Error != "":
		return c.Error
	case c.Outcome != "":
		return c.Outcome
	case c.Side == "" || !c.Finished.IsZero():
		return ""
	}
	parts := []string{c.Why}
	if c.Side == string(model.SideOrigin) && c.PeerState != "" {
		parts = []string{fmt.Sprintf("%s on %s", c.PeerState, c.Executor)}
	}
	if text := progress(c.Progress, time.Now()); text != "" {
		parts = append(parts, text)
	}
	return strings.Join(parts, "; ")
}
