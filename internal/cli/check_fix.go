package cli

import (
	"context"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

// repair applies the repairs that a report offers and shows the new results of their checks.
func (p *program) repair(c *cli.Context, before api.CheckReport) error {
	p.printf("\n")
	wanted, bad := map[string]bool{}, 0
	for _, result := range before.Results {
		for _, r := range result.Repairs {
			wanted[result.ID] = true
			p.paragraph("repair: ", strings.Join(r.Argv, " "))
			if !c.Bool("yes") && !p.confirm(c, "  Apply this repair?") {
				p.printf("  skipped\n")
				continue
			}
			if err := p.out.Flush(); err != nil {
				return err
			}
			done, err := ask(c, slow, func(d *client.Client, ctx context.Context) (api.Command, error) { return d.Repair(ctx, r.ID) })
			if err != nil {
				bad++
				p.paragraph("  failed: ", err.Error())
				continue
			}
			p.printf("  done (command %d)\n", done.ID)
		}
	}
	if len(wanted) == 0 {
		p.printf("no automatic repairs are available\n")
		if failed([]api.CheckReport{before}) {
			return problemsFound{}
		}
		return nil
	}
	after, err := p.reports(c)
	if err != nil {
		return err
	}
	p.printf("\nafter the repairs:\n")
	for _, result := range after[0].Results {
		if wanted[result.ID] {
			p.checkLine(result)
		}
	}
	if bad > 0 || failed(after) {
		return problemsFound{}
	}
	return nil
}
