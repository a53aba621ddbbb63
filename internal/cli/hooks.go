package cli

import (
	"context"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

func (p *program) hooksCommand() *cli.Command {
	return spec{
		name:    "hooks",
		summary: "List calls of the libvirt hook",
		text: "Lists hook calls, newest first, with the verdict and the time that libvirt waited. Use it to find out why a " +
			"guest was refused.",
		example: "virtlvm hooks --guest vm1",
		flags:   []cli.Flag{limitFlag(), valueFlag("guest", "Show only calls for `GUEST`", "")},
		run: func(c *cli.Context, _ []string) error {
			return requestList(p, c, quick, "hook calls", func(d *client.Client, ctx context.Context) ([]api.HookRecord, error) {
				return d.Hooks(ctx, c.Int("limit"), c.String("guest"))
			}, p.hooks)
		},
	}.command()
}

func (p *program) hooks(hooks []api.HookRecord) error {
	rows := make([][]string, 0, len(hooks))
	for _, h := range hooks {
		verdict := h.Verdict
		if h.Spooled {
			verdict += " (spooled)"
		}
		rows = append(rows, []string{
			number(h.ID), stamp(h.Received), h.Guest, h.Op, h.SubOp, h.Extra, verdict, duration(h.Duration), h.Message,
		})
	}
	return p.table("ID??|RECEIVED|GUEST|OP|SUBOP|EXTRA?|VERDICT|DURATION??|MESSAGE", rows)
}
