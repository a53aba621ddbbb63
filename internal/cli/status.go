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

// onOneScreen is the number of events, and that of other hosts' alarms, that status shows in a terminal.
const onOneScreen = 3

// clusterPatience is how long status waits for the other hosts.
const clusterPatience = 3 * time.Second

func (p *program) statusCommand() *cli.Command {
	return spec{
		name:    "status",
		summary: "Show the state of the cluster, and what needs attention",
		text: "Shows the problems of this host, the other alarms of the cluster, a summary of its hosts, guests, automatic restarts " +
			"and backups, and the free space. PENDING lists volumes that are not in the required lock mode, with the reason and the " +
			"next attempt. With --verbose, or if the output is redirected, it also shows the state of the daemon and the lockspaces.\n\n" +
			"The exit code and --json concern only this host: the status is 9 if anything on it needs attention. For those of the " +
			"cluster, use `virtlvm alarm list`.",
		example: "virtlvm status --verbose",
		flags:   []cli.Flag{boolFlag("verbose", "Show the details of this host, and all alarms and recent events")},
		run: func(c *cli.Context, _ []string) error {
			var cluster clusterSummary
			status, err := ask(c, quick, func(d *client.Client, ctx context.Context) (api.Status, error) {
				s, err := d.Status(ctx)
				if err == nil && !c.Bool("json") {
					cluster = summarizeCluster(ctx, d, s)
				}
				return s, err
			})
			if err != nil {
				return err
			}
			err = show(p, c, status, func(s api.Status) error { return p.status(c, s, cluster) })
			if err == nil && needsAttention(status) {
				return problemsFound{}
			}
			return err
		},
	}.command()
}

// otherAlarms describes the alarms of the cluster that a status does not contain.
func otherAlarms(ctx context.Context, d *client.Client, s api.Status) (texts []string) {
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

func (p *program) status(c *cli.Context, s api.Status, cluster clusterSummary) error {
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
	if !needsAttention(s) && len(cluster.alarms) == 0 {
		p.printf("No problems found on this host.\n\n")
	}
	alarms := cluster.alarms
	events := eventLines(s, c.Bool("verbose"))
	if p.concise(c) {
		events = events[:min(len(events), onOneScreen)]
		if more := len(alarms) - onOneScreen; more > 1 {
			alarms = append(alarms[:onOneScreen], fmt.Sprintf("%d more; see `virtlvm alarm list`", more))
		}
	}
	p.bullets("CLUSTER ALARMS", alarms)
	p.bullets("CLUSTER", cluster.lines)
	p.bullets("RECENT EVENTS", events)
	if !p.concise(c) {
		return p.hostDetails(s, len(events))
	}
	if rows := capacityRows(s.VGs); len(rows) > 0 {
		return p.table(capacityHeadings, rows)
	}
	return p.groups(s.VGs)
}

func eventLines(s api.Status, verbose bool) (events []string) {
	for _, e := range s.Events {
		routine := e.Kind == api.EventActivated || e.Kind == api.EventDeactivated || e.Kind == api.EventMode
		if verbose || (!routine && len(events) < recentEvents) {
			events = append(events, stamp(e.At)+" "+line(e.Text))
		}
	}
	return events
}

// hostDetails prints the state of the daemon and the VGs.
func (p *program) hostDetails(s api.Status, eventsShown int) error {
	p.statusSummary(s)
	if hidden := len(s.Events) - eventsShown; hidden > 0 {
		p.field("events", fmt.Sprintf("%d not shown; see `virtlvm status --verbose`", hidden))
	}
	if s.EventsWithheld > 0 {
		p.field("events", fmt.Sprintf("%d not shown; only root and the group virtlvm may read them", s.EventsWithheld))
	}
	p.printf("\n")
	if err := p.groups(s.VGs); err != nil {
		return err
	}
	rows := capacityRows(s.VGs)
	if len(rows) == 0 {
		return nil
	}
	p.printf("\n")
	return p.table(capacityHeadings, rows)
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

const capacityHeadings = "VG|SIZE|FREE|RESERVE|OVERCOMMIT"

// capacityRows describes the space of the managed VGs.
func capacityRows(vgs []api.VG) (rows [][]string) {
	for _, vg := range vgs {
		if vg.InScope && vg.Size > 0 {
			rows = append(rows, []string{vg.Name, api.FormatSize(vg.Size), api.FormatSize(vg.Free), api.FormatSize(vg.Reserve), fmt.Sprintf("%.2f", vg.Overcommit)})
		}
	}
	return rows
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
