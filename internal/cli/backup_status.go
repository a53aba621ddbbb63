package cli

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

func (p *program) backupStatusCommand() *cli.Command {
	return spec{
		name:    "backup status",
		args:    "[GUEST]",
		summary: "Show the scheduled backups of all guests",
		text: "STATE is no policy, pending (before the first run), ok, due (waiting or running), overdue, failed or suspended. " +
			"Backups that no policy has created do not count. The state of an off-site copy is pending, ok, due, behind or failed.",
		example: "virtlvm backup status",
		run: func(c *cli.Context, args []string) error {
			return requestList(p, c, slow, "guests", func(conn *client.Client, ctx context.Context) ([]api.BackupStatus, error) {
				all, err := conn.BackupStatus(ctx)
				all = slices.DeleteFunc(all, func(s api.BackupStatus) bool { return len(args) > 0 && s.Guest != args[0] })
				if err == nil && len(args) > 0 && len(all) == 0 {
					err = api.Errorf(api.KindNotFound, "guest %s was not found; see `virtlvm list`", args[0])
				}
				return all, err
			}, p.backupStatus)
		},
	}.command()
}

func (p *program) backupStatus(all []api.BackupStatus) error {
	const headings = "GUEST|POLICY|STATE|LAST SUCCESS|LAST VERIFIED??|LAST BOOTED??|NEXT RUN?|EXCLUDED"
	err := p.table(headings, collect(all, func(s api.BackupStatus) []string {
		booted := backupTime(s.LastBooted)
		if booted == "" && !s.LastTested.IsZero() {
			booted = "unconfirmed"
		}
		return []string{s.Guest, s.Policy, s.State, backupTime(s.LastSuccess), backupTime(s.LastVerified), booted, backupTime(s.NextRun), strings.Join(s.Excluded, ",")}
	}))
	if copied := slices.DeleteFunc(slices.Clone(all), func(s api.BackupStatus) bool { return s.Copy == nil }); err == nil && len(copied) > 0 {
		p.printf("\n")
		err = p.table("GUEST|POLICY?|OFF-SITE COPY|STATE|LATEST BACKUP|WAITING SINCE|LAST VERIFIED??",
			collect(copied, func(s api.BackupStatus) []string {
				c := s.Copy
				return []string{s.Guest, s.Policy, c.Remote, c.State, backupTime(c.Latest), backupTime(c.Waiting), backupTime(c.LastVerified)}
			}))
	}
	for _, s := range all {
		copyProblem := cmp.Or(s.Copy, &api.BackupCopyStatus{}).Problem
		for _, text := range []string{s.Problem, copyProblem, after("its backups lack ", api.ListOmitted(s.Omitted))} {
			if text != "" {
				p.printf("\n")
				p.paragraph("", cell(s.Guest+" ("+s.Policy+"): "+text))
			}
		}
	}
	return err
}
