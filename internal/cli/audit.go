package cli

import (
	"context"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

func (p *program) auditCommand() *cli.Command {
	return spec{
		name:    "audit",
		summary: "List what people have done on all hosts",
		text: "Lists commands, refusals, consoles, other changes, and the starts, stops and migrations through libvirt, newest first. " +
			"USER is the login user, also behind sudo and Cockpit, followed by the origin of a request from another machine. " +
			"`virtlvm log` also has what has happened.",
		example: "virtlvm audit --guest web1 --since 7d",
		flags:   historyFlags(),
		run: func(c *cli.Context, _ []string) error {
			f, err := historyFilter(c)
			if err != nil {
				return err
			}
			return request(p, c, quick, func(d *client.Client, ctx context.Context) (api.AuditLog, error) { return d.Audit(ctx, f) }, p.audit)
		},
	}.command()
}

func (p *program) audit(log api.AuditLog) error {
	for _, m := range log.Missed {
		p.paragraph("warning: ", gapText(api.LogGap{Host: m.Host, Since: m.Since, Problem: m.Problem}))
	}
	if len(log.Entries) == 0 {
		p.printf("no entries\n")
		return nil
	}
	err := p.table("TIME|USER|HOST?|COMMAND|OBJECT|RESULT|DETAIL", collect(log.Entries, func(e api.AuditEntry) []string {
		return []string{stamp(e.Time), e.Actor(), e.Host, e.Action(), e.Object, e.Result, e.Detail}
	}))
	if log.More {
		p.paragraph("", "There are older entries; raise --limit, or specify --until.")
	}
	return err
}
