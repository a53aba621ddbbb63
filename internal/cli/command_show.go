package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

func (p *program) commandShowCommand() *cli.Command {
	return spec{
		name:    "command show",
		args:    "ID",
		summary: "Show details of a command",
		text:    "Shows the targets, output, result and history of a command.",
		example: "virtlvm command show 42",
		run: withID(func(c *cli.Context, id int64) error {
			return request(p, c, quick, func(d *client.Client, ctx context.Context) (api.Command, error) {
				return d.FreshCommand(ctx, id)
			}, p.command)
		}),
	}.command()
}

func (p *program) command(c api.Command) error {
	p.field("id", number(c.ID))
	p.field("kind", c.Kind)
	p.field("state", c.State)
	p.field("targets", strings.Join(c.Targets, " "))
	p.field("cause", c.Cause)
	if c.Side != "" {
		p.longCommand(c)
		return p.history(c)
	}
	if c.HookCall > 0 {
		p.field("hook call", number(c.HookCall))
	}
	p.field("argv", strings.Join(c.Argv, " "))
	p.field("created", stamp(c.Created))
	p.field("finished", stamp(c.Finished))
	p.field("duration", elapsed(c))
	if c.PID > 0 {
		p.field("pid", number(c.PID))
	}
	p.field("exit code", exit(c))
	p.field("error", c.Error)
	p.field("outcome", c.Outcome)
	if stderr := strings.TrimRight(c.Stderr, "\n"); stderr != "" {
		p.printf("stderr:\n")
		for text := range strings.SplitSeq(stderr, "\n") {
			p.paragraph("  ", text)
		}
	}
	return p.history(c)
}

// longCommand prints the fields that only background commands have.
func (p *program) longCommand(c api.Command) {
	p.field("reason", c.Why)
	p.field("origin", fmt.Sprintf("%s, sequence %d", c.Origin, c.Sequence))
	executor := c.Executor
	if c.PeerState != "" {
		executor += fmt.Sprintf(", remote ID %d, last reported state %s", c.PeerID, c.PeerState)
	}
	p.field("executor", executor)
	p.field("arguments", string(c.Args))
	p.field("created", stamp(c.Created))
	p.field("deadline", stamp(c.Deadline))
	p.field("finished", stamp(c.Finished))
	p.field("duration", elapsed(c))
	p.field("progress", progress(c.Progress, time.Now()))
	if c.Attempts > 0 {
		p.field("attempts", number(c.Attempts)+after(", next ", stamp(c.Next)))
	}
	p.field("policy", after("on disconnect: ", c.OnDisconnect))
	p.field("cancelled", c.Cancelled)
	p.field("error", c.Error)
	p.field("outcome", c.Outcome)
	p.field("result", string(c.Answer))
	if !c.Finished.IsZero() && c.Unacknowledged {
		other := c.Origin
		if other != c.Executor && c.Side == "origin" {
			other = c.Executor
		}
		p.field("note", other+" has not acknowledged the result yet")
	}
}

func (p *program) history(c api.Command) error {
	if len(c.History) == 0 {
		return nil
	}
	rows := make([][]string, 0, len(c.History))
	for _, t := range c.History {
		state := t.To
		if t.From == t.To {
			state = ""
		}
		rows = append(rows, []string{stamp(t.Time), state, t.Cause})
	}
	p.printf("\nHISTORY\n")
	return p.table("TIME|STATE|CAUSE", rows)
}
