package cli

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/client"
)

// recentEvents is the number of events that status shows without --verbose.
const recentEvents = 5

// clusterPatience is how long status waits for the alarms of the other hosts.
const clusterPatience = 3 * time.Second

func (p *program) statusCommand() *cli.Command {
	return spec{
		name:    "status",
		summary: "Show the state of this host",
		text: "Shows what needs attention, followed by the state of the daemon and the volume groups. PENDING lists volumes " +
			"that are not in the required lock mode, with the reason and the next attempt. Exits with status 9 if anything " +
			"on this host needs attention. The other alarms of the cluster are shown too, but affect neither the exit code nor " +
			"--json; see `virtlvm alarm list`.",
		example: "virtlvm status --verbose",
		flags:   []cli.Flag{boolFlag("verbose", "List all recent events, including volume changes made outside virtlvm")},
		run: func(c *cli.Context, _ []string) error {
			var others []string
			status, err := ask(c, quick, func(d *client.Client, ctx context.Context) (api.Status, error) {
				s, err := d.Status(ctx)
				if err == nil && !c.Bool("json") {
					others = otherAlarms(ctx, d, s)
				}
				return s, err
			})
			if err != nil {
				return err
			}
			err = show(p, c, status, func(s api.Status) error { return p.status(s, others, c.Bool("verbose")) })
			if err == nil && needsAttention(status) {
				return problemsFound{}
			}
			return err
		},
	}.command()
}

// otherAlarms describes the alarms of the cluster that a status does not contain.
func otherAlarms(ctx context.Context, d *client.Client, s api.Status) (texts []string) {
	ctx, cancel := context.WithTimeout(ctx, clusterPatience)
	defer cancel()
	alarms, err := d.Alarms(ctx)
	switch {
	case err == nil:
	case ctx.Err() != nil:
		return []string{"unknown, because a host is slow or does not answer; run `virtlvm alarm list`"}
	default:
		return []string{"unknown: " + err.Error()}
	}
	for _, a := range alarms {
		if !slices.ContainsFunc(s.Alarms, func(own api.Alarm) bool { return own.Key == a.Key && own.Title == a.Title }) {
			texts = append(texts, alarmLabel(a)+": "+alarm.Text(a))
		}
	}
	return texts
}

func needsAttention(s api.Status) bool { return len(s.Alarms) > 0 }

func statusProblems(s api.Status) (problems []string) {
	for _, a := range s.Alarms {
		if a.Kind == alarm.KindProblem {
			problems = append(problems, alarm.Line(a))
		}
	}
	return problems
}

func (p *program) status(s api.Status, otherAlarms []string, verbose bool) error {
	if s.BreakGlass {
		p.paragraph("", "BREAK GLASS IS ON: GUESTS START UNPROTECTED UNTIL "+api.BreakGlassPath+" IS REMOVED")
		p.printf("\n")
	}
	if s.Drained {
		p.paragraph("", "This host is drained; return it to service with `"+api.CommandLine("virtlvm host restore %s", s.Host)+"`.")
		p.printf("\n")
	}
	p.bullets("PROBLEMS", statusProblems(s))
	if len(s.Pending) > 0 {
		p.printf("PENDING\n")
		if err := p.pending(s.Pending); err != nil {
			return err
		}
		p.printf("\n")
	}
	if !needsAttention(s) && len(otherAlarms) == 0 {
		p.printf("No problems found on this host.\n\n")
	}
	p.bullets("CLUSTER ALARMS", otherAlarms)
	var events []string
	for _, e := range s.Events {
		routine := e.Kind == api.EventActivated || e.Kind == api.EventDeactivated || e.Kind == api.EventMode
		if verbose || !routine && len(events) < recentEvents {
			events = append(events, stamp(e.At)+" "+line(e.Text))
		}
	}
	p.bullets("RECENT EVENTS", events)
	p.statusSummary(s)
	if hidden := len(s.Events) - len(events); hidden > 0 {
		p.field("events", fmt.Sprintf("%d not shown; see `virtlvm status --verbose`", hidden))
	}
	if s.EventsWithheld > 0 {
		p.field("events", fmt.Sprintf("%d not shown; only root and the group virtlvm may read them", s.EventsWithheld))
	}
	p.printf("\n")
	if err := p.groups(s.VGs); err != nil {
		return err
	}
	return p.capacity(s.VGs)
}

// bullets prints a list below a heading, unless it is empty.
func (p *program) bullets(heading string, items []string) {
	if len(items) == 0 {
		return
	}
	p.printf("%s\n", heading)
	for _, item := range items {
		p.paragraph("- ", item)
	}
	p.printf("\n")
}

func (p *program) statusSummary(s api.Status) {
	p.field("host", s.Host)
	p.field("daemon", fmt.Sprintf("%s (%s), running since %s", s.Version.Version, s.Version.Commit, stamp(s.Started)))
	p.field("database", s.Database)
	p.field("locks", s.Lockd)
	p.field("guests", fmt.Sprintf("%d running", s.Guests))
	holds := fmt.Sprintf("%d exclusive, %d shared, %d being released", s.Holds.Exclusive, s.Holds.Shared, s.Holds.Ending)
	if s.Holds.Retained > 0 {
		holds += fmt.Sprintf(" (%d retained)", s.Holds.Retained)
	}
	p.field("holds", holds)
	p.field("spool", fmt.Sprintf("%d waiting, %d unreadable", s.Spool.Waiting, s.Spool.Broken))
	if n := s.Commands; n != (api.CommandSummary{}) {
		p.field("commands", fmt.Sprintf("%d running, %d reconciling, %d to resolve manually, %d unacknowledged", n.Running, n.Unresolved, n.Skipped, n.Unsent))
	}
}

func (p *program) groups(vgs []api.VG) error {
	if len(vgs) == 0 {
		p.printf("no volume groups\n")
		return nil
	}
	rows := make([][]string, 0, len(vgs))
	for _, vg := range vgs {
		rows = append(rows, []string{
			vg.Name, vg.LockType, api.YesNo(vg.InScope), vg.Lockspace, number(vg.Volumes), number(vg.Held), vg.Stuck,
		})
	}
	return p.table("VG|LOCK TYPE|IN SCOPE|LOCKSPACE|VOLUMES|HELD|STUCK", rows)
}

// capacity prints the space of the managed VGs.
func (p *program) capacity(vgs []api.VG) error {
	var rows [][]string
	for _, vg := range vgs {
		if vg.InScope && vg.Size > 0 {
			rows = append(rows, []string{vg.Name, api.FormatSize(vg.Size), api.FormatSize(vg.Free), api.FormatSize(vg.Reserve), fmt.Sprintf("%.2f", vg.Overcommit)})
		}
	}
	if len(rows) == 0 {
		return nil
	}
	p.printf("\n")
	return p.table("VG|SIZE|FREE|RESERVE|OVERCOMMIT", rows)
}

func (p *program) pending(pending []api.Unwanted) error {
	rows := make([][]string, 0, len(pending))
	for _, u := range pending {
		rows = append(rows, []string{
			u.Volume, u.Guest, p.lockMode(u.Wanted), p.lockMode(u.Actual),
			stamp(u.Since), nextAttempt(u), stamp(u.Failed), u.Reason,
		})
	}
	return p.table("VOLUME|GUEST?|WANTED|ACTUAL|SINCE?|NEXT|LAST ATTEMPT??|REASON", rows)
}

// nextAttempt describes the next attempt to bring a volume to its wanted mode.
func nextAttempt(u api.Unwanted) string {
	switch {
	case u.Next == "":
		return ""
	case u.NextTry.IsZero():
		return u.Next + " now"
	}
	return u.Next + " at " + u.NextTry.Local().Format(time.TimeOnly)
}
