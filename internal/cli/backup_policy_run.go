package cli

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/client"
)

func (p *program) policyRunCommand() *cli.Command {
	return spec{
		name:    "backup policy run",
		args:    "POLICY",
		summary: "Run a backup policy now",
		text: "Backs up and prunes as at a scheduled time, waits for that, and shows the status of each guest. The command fails unless " +
			"each has a new backup. Uploads follow in the background, and the schedule stays as it is. If you interrupt the " +
			"command, the backups continue. Only root can run a policy.",
		example: "virtlvm backup policy run nightly",
		flags: []cli.Flag{
			&cli.StringSliceFlag{Name: "guests", Aliases: []string{"guest"}, Usage: "Back up only the guests in `LIST`", DefaultText: "all"},
			planFlag(),
			boolFlag("detach", "Print the command ID and return without waiting"),
		},
		run: p.runPolicy,
	}.command()
}

func (p *program) runPolicy(c *cli.Context, args []string) error {
	a := api.BackupPolicyRunArgs{Name: args[0], Guests: listOption(c, "guests")}
	if c.IsSet("guests") && len(a.Guests) == 0 {
		return misuse(c, "--guests needs at least one name")
	}
	if c.Bool("plan") || c.Bool("detach") {
		return p.submit(c, api.KindBackupPolicyRun, a)
	}
	conn, _, done, err := connectOrigin(c)
	if err != nil {
		return err
	}
	defer done()
	before, err := limited(c, slow, conn.BackupStatus)
	if err != nil {
		return err
	}

	var run api.BackupPolicyRunResult
	if err := p.runQuietly(c, api.KindBackupPolicyRun, a, &run); err != nil {
		return err
	}
	after, err := p.awaitPolicyRun(c, conn, run)
	if err != nil {
		return err
	}
	if err := show(p, c, after, p.policyRuns); err != nil {
		return err
	}
	failed := slices.DeleteFunc(run.Guests, func(guest string) bool {
		latest := lastSuccess(after, run.Name, guest)
		return !latest.IsZero() && !latest.Equal(lastSuccess(before, run.Name, guest))
	})
	if len(failed) > 0 {
		return api.Errorf(api.KindFailed, "policy %s has not backed up %s; see `virtlvm backup status`", run.Name, strings.Join(failed, ", "))
	}
	return nil
}

func lastSuccess(all []api.BackupStatus, policy, guest string) time.Time {
	for _, s := range all {
		if s.Policy == policy && s.Guest == guest {
			return s.LastSuccess
		}
	}
	return time.Time{}
}

// awaitPolicyRun asks less often as time passes, because each query reaches all hosts.
func (p *program) awaitPolicyRun(c *cli.Context, conn *client.Client, run api.BackupPolicyRunResult) ([]api.BackupStatus, error) {
	const longestPause = 30 * time.Second
	var reported []string
	absent := absences{}
	for began := time.Now(); ; time.Sleep(min(p.pause+time.Since(began)/10, longestPause)) {
		all, err := limited(c, slow, conn.BackupStatus)
		if err != nil {
			return nil, err
		}
		all = slices.DeleteFunc(all, func(s api.BackupStatus) bool { return s.Policy != run.Name || !slices.Contains(run.Guests, s.Guest) })
		guests, err := limited(c, slow, conn.ClusterGuests)
		if err != nil {
			return nil, err
		}
		var waiting []string
		for _, s := range all {
			isUnavailable := slices.Contains(run.Unavailable, s.Guest) || absent.observe(guests, s.Guest, time.Now())
			if !s.Requested.IsZero() && !isUnavailable {
				waiting = append(waiting, s.Guest)
			}
		}
		if len(waiting) == 0 {
			return all, nil
		}
		if !slices.Equal(waiting, reported) {
			fmt.Fprintln(c.App.ErrWriter, "waiting for", cell(alarm.List(waiting)))
			reported = waiting
		}
	}
}

// absences has the time since which no host could begin the backup of a guest, by name.
type absences map[string]time.Time

// observe reports whether a guest has been out of reach for longer than the restart of a daemon takes.
func (a absences) observe(cluster api.ClusterGuests, guest string, now time.Time) bool {
	const patience = 2 * time.Minute
	if canBeBackedUp(cluster, guest) {
		delete(a, guest)
		return false
	}
	if a[guest].IsZero() {
		a[guest] = now
	}
	return now.Sub(a[guest]) >= patience
}

func canBeBackedUp(cluster api.ClusterGuests, guest string) bool {
	i := slices.IndexFunc(cluster.Guests, func(g api.ClusterGuest) bool { return g.Name == guest })
	if i < 0 {
		return false
	}
	g := cluster.Guests[i]
	if g.Host != "" {
		return !slices.Contains(cluster.Unreachable, g.Host)
	}
	awaitsRestart := g.HA != nil && g.Wanted == "running" && g.HA.State != "failed"
	return !awaitsRestart
}

// policyRuns prints the results of one policy.
func (p *program) policyRuns(all []api.BackupStatus) error {
	err := p.table("GUEST|POLICY|STATE|LAST SUCCESS|NEXT RUN?", collect(all, func(s api.BackupStatus) []string {
		return []string{s.Guest, s.Policy, s.State, backupTime(s.LastSuccess), backupTime(s.NextRun)}
	}))
	for _, s := range all {
		p.backupStatusNotes(backedUpGuest{name: s.Guest, entries: []api.BackupStatus{s}}.notes())
	}
	return err
}
