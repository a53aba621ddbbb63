package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

func (p *program) commandCommand() *cli.Command {
	details := p.commandShowCommand()
	group := noun("command", "Manage background commands and the journal",
		p.commandListCommand(),
		details,
		p.commandWatchCommand(),
		p.commandCancelCommand(),
		p.commandResolveCommand(),
		p.commandRunCommand(),
	)
	group.Action = func(c *cli.Context) error {
		if strings.ContainsAny(c.Args().First(), "0123456789") { // `command ID` is an alias of `command show ID`
			return details.Action(c)
		}
		return unknownVerb(group, c.Args().First())
	}
	return group
}

// withID adapts an action whose argument is a command ID. It also accepts the output of --detach, "command 42".
func withID(action func(*cli.Context, int64) error) func(*cli.Context, []string) error {
	return func(c *cli.Context, args []string) error {
		id, err := strconv.ParseInt(strings.TrimPrefix(strings.TrimSpace(args[0]), "command "), 10, 64)
		if err != nil || id < 1 {
			return usageError("invalid command ID %q; see `virtlvm command list`", args[0])
		}
		return action(c, id)
	}
}

func (p *program) commandWatchCommand() *cli.Command {
	return spec{
		name:    "command watch",
		args:    "ID",
		summary: "Follow a command until it finishes",
		text: "Shows the progress of a command. The exit status reflects its result. Ctrl-C stops watching; the command " +
			"continues in the background.",
		example: "virtlvm command watch 42",
		run: withID(func(c *cli.Context, id int64) error {
			conn, done, err := connect(c)
			if err != nil {
				return err
			}
			defer done()
			return p.watch(c, conn, id, c.String("host"))
		}),
	}.command()
}

func reasonFlag() cli.Flag { return valueFlag("reason", "Record `TEXT` in the journal", "", "why") }

func (p *program) commandCancelCommand() *cli.Command {
	return spec{
		name:    "command cancel",
		args:    "ID",
		summary: "Cancel a running command",
		text: "Requests cancellation and returns. The command finishes once its job has stopped. Partial changes are " +
			"reverted or reported.",
		example: "virtlvm command cancel 42 --reason 'wrong volume'",
		flags:   []cli.Flag{reasonFlag()},
		run: withID(func(c *cli.Context, id int64) error {
			return request(p, c, quick, func(d *client.Client, ctx context.Context) (api.Command, error) {
				return d.Cancel(ctx, id, api.CancelRequest{Why: c.String("reason")})
			}, p.commandState)
		}),
	}.command()
}

func (p *program) commandResolveCommand() *cli.Command {
	return spec{
		name:    "command resolve",
		args:    "ID",
		summary: "Set the result of an unresolved command",
		text: "Finishes a command that is being reconciled or is in the state RECONCILE_SKIPPED. Inspect its volumes and " +
			"guests first: virtlvm records the result without verifying it, releases the command's volumes, and changes " +
			"nothing else.",
		example: "virtlvm command resolve 42 --as failed --reason 'no copy exists'",
		needs:   "--as RESULT --reason TEXT",
		flags:   []cli.Flag{valueFlag("as", "`RESULT` to record: completed or failed", ""), reasonFlag()},
		run: withID(func(c *cli.Context, id int64) error {
			if err := required(c, "as", "reason"); err != nil {
				return err
			}
			return request(p, c, quick, func(d *client.Client, ctx context.Context) (api.Command, error) {
				return d.Resolve(ctx, id, api.ResolveRequest{As: c.String("as"), Why: c.String("reason")})
			}, p.commandState)
		}),
	}.command()
}

func (p *program) commandState(c api.Command) error {
	if c.Finished.IsZero() {
		p.paragraph("", fmt.Sprintf("command %d is stopping (%s); follow it with `%s`",
			c.ID, c.State, api.CommandLine("virtlvm command watch %d", c.ID)))
	} else {
		p.paragraph("", fmt.Sprintf("command %d: %s%s", c.ID, c.State, after("; ", cell(result(c)))))
	}
	return nil
}

func (p *program) commandRunCommand() *cli.Command {
	return spec{
		name:    "command run",
		args:    "TYPE [JSON]",
		summary: "Submit a command with JSON arguments",
		text: "Submits a command of an API type such as `volume.copy`. This form is intended for programs: the arguments " +
			"are passed on unchanged, and no confirmation is requested.",
		example: "virtlvm command run volume.delete '{\"volume\": \"vg_san/old\"}'",
		flags:   backgroundFlags(),
		run: func(c *cli.Context, args []string) error {
			arguments := json.RawMessage(cmp.Or(optional(args[1:]), "{}"))
			if !json.Valid(arguments) {
				return usageError("the arguments are not JSON: %s", arguments)
			}
			return p.submit(c, args[0], arguments)
		},
	}.command()
}
