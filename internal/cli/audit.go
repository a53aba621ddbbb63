package cli

import (
	"context"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
	"virtlvm/internal/config/parse"
)

func (p *program) auditCommand() *cli.Command {
	return spec{
		name:    "audit",
		summary: "List what people have done on all hosts",
		text: "Lists commands, refusals, consoles, other changes, and the starts, stops and migrations through libvirt, newest first. " +
			"USER is the login user, also behind sudo and Cockpit, followed by the origin of a request from another machine.",
		example: "virtlvm audit --guest web1 --since 7d",
		flags: []cli.Flag{
			valueFlag("guest", "Show only entries for the guest `NAME`, which need not exist any more", ""),
			valueFlag("user", "Show only entries of `USER`", ""),
			valueFlag("since", "Show only entries since `TIME`: a duration such as 7d, a date, or a date and time", ""),
			valueFlag("until", "Show only entries until `TIME`", ""),
			limitFlagOf(100),
		},
		run: func(c *cli.Context, _ []string) error {
			f := api.AuditFilter{Guest: c.String("guest"), User: c.String("user"), Limit: c.Int("limit")}
			for name, t := range map[string]*time.Time{"since": &f.Since, "until": &f.Until} {
				if !c.IsSet(name) {
					continue
				}
				period, err := parse.Time(c.String(name), time.Now())
				if err != nil {
					return usageError("--%s: %v", name, err)
				}
				*t = period.Start
			}
			if !f.Until.IsZero() && f.Until.Before(f.Since) {
				return usageError("--until is before --since; swap them")
			}
			return request(p, c, quick, func(d *client.Client, ctx context.Context) (api.AuditLog, error) { return d.Audit(ctx, f) }, p.audit)
		},
	}.command()
}

func (p *program) audit(log api.AuditLog) error {
	for _, m := range log.Missed {
		p.paragraph("warning: ", cell("the entries of "+m.Host+" are missing: "+m.Problem))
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
