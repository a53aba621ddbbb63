package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/client"
	"virtlvm/internal/config/parse"
)

const (
	followPause = time.Second
	// followStart is the default number of earlier entries with which --follow begins.
	followStart = 10
	// followBatch is the number of entries for which each of its requests asks.
	followBatch = 1000
)

func (p *program) logCommand() *cli.Command {
	return spec{
		name:    "log",
		args:    "[WORD...]",
		summary: "List what has happened in the cluster, and what people have done",
		text: "Lists the latest entries, oldest first: commands, starts and stops; hosts that have failed, fallen silent or returned; " +
			"guests that have crashed, were paused or were restarted; failed backups; and alarms that have begun or ended. Only " +
			"entries that contain each WORD are listed. Every host has a copy of the log, and a warning says whose entries may be " +
			"missing, and since when.\n\n" +
			"With --follow, the entry of a command is printed again when it has its result, and with --json each entry is one line.",
		example:  "virtlvm log --since 12h --on kvm-b",
		verbatim: true,
		flags: append(historyFlags(),
			valueFlag("on", "Show only entries that concern `HOST`, which need not exist any more", ""),
			boolFlag("follow", "Print the last 10 entries, and then new ones until interrupted"),
		),
		run: p.log,
	}.command()
}

func historyFlags() []cli.Flag {
	return []cli.Flag{
		valueFlag("guest", "Show only entries for the guest `NAME`, which need not exist any more", ""),
		valueFlag("user", "Show only entries of `USER`", ""),
		valueFlag("since", "Show only entries since `TIME`: a duration such as 7d, a date, or a date and time", ""),
		valueFlag("until", "Show only entries until `TIME`", ""),
		limitFlagOf(100),
	}
}

func historyFilter(c *cli.Context) (api.AuditFilter, error) {
	f := api.AuditFilter{Guest: c.String("guest"), User: c.String("user"), Limit: c.Int("limit")}
	for name, t := range map[string]*time.Time{"since": &f.Since, "until": &f.Until} {
		if !c.IsSet(name) {
			continue
		}
		period, err := parse.Time(c.String(name), time.Now())
		if err != nil {
			return f, usageError("--%s: %v", name, err)
		}
		*t = period.Start
	}
	if !f.Until.IsZero() && f.Until.Before(f.Since) {
		return f, usageError("--until is before --since; swap them")
	}
	return f, nil
}

func (p *program) log(c *cli.Context, words []string) error {
	shared, err := historyFilter(c)
	if err != nil {
		return err
	}
	f := api.LogFilter{AuditFilter: shared, On: c.String("on"), Text: strings.Join(words, " ")}
	if !c.Bool("follow") {
		return request(p, c, quick, func(d *client.Client, ctx context.Context) (api.Log, error) { return d.Log(ctx, f) }, p.logTable)
	}

	if c.IsSet("until") {
		return usageError("--follow has no end; omit --until")
	}
	if !c.IsSet("limit") && !c.IsSet("since") {
		f.Limit = followStart
	}
	err = p.followLog(c, f)
	if c.Err() != nil { // interrupted by the user
		return nil
	}
	return err
}

func gapText(gap api.LogGap) string {
	return cell("the entries of " + gap.Host + after(" since ", stamp(gap.Since)) + " may be missing: " + gap.Problem)
}

func (p *program) logTable(log api.Log) error {
	if log.More {
		p.paragraph("", "There are older entries; raise --limit, or specify --until.")
	}
	var err error
	if len(log.Entries) == 0 {
		p.printf("no entries\n")
	} else {
		err = p.logEntries(log.Entries)
	}
	for _, gap := range log.Gaps {
		p.paragraph("warning: ", gapText(gap))
	}
	return err
}

// logEntries prints entries that are newest first in the order of their times.
func (p *program) logEntries(entries []api.LogEntry) error {
	rows := collect(entries, func(e api.LogEntry) []string {
		return []string{stamp(e.Time), e.Host, e.Audit().Action(), logText(e)}
	})
	slices.Reverse(rows)
	return p.table("TIME|HOST|TYPE|DETAIL", rows)
}

// logText describes an entry, apart from its time, host and type.
func logText(e api.LogEntry) string {
	if e.Event {
		return cmp.Or(e.Summary(), e.Object) // a delegate gets no detail
	}
	return strings.TrimSpace(e.Object+after(" by ", e.Audit().Actor())+": "+e.Result) + after("; ", e.Summary())
}

// followLog outlasts a restart of the daemon, whose socket systemd keeps open.
func (p *program) followLog(c *cli.Context, f api.LogFilter) error {
	conn, done, err := connect(c)
	if err != nil {
		return err
	}
	defer done()
	running := map[string]bool{} // by ID; such an entry changes when its command is accepted
	isRepeated := func(e api.LogEntry) bool {
		was := running[e.ID]
		delete(running, e.ID)
		if e.Result == api.AuditRunning {
			running[e.ID] = true
		}
		return was && running[e.ID]
	}
	for failures := 0; ; {
		log, err := conn.Log(c.Context, f)
		const patience = 30
		if failures++; err != nil && (f.After == 0 || !api.MayPass(err) || failures > patience) {
			return err
		}
		if err == nil {
			failures = 0
			log.Entries = slices.DeleteFunc(log.Entries, isRepeated)
			if err := p.printFollowed(c, log); err != nil {
				return err
			}
			f.After = log.Cursor
			f.Limit = followBatch
		}
		if !log.More && !wait.Sleep(c.Context, followPause) {
			return nil
		}
	}
}

func (p *program) printFollowed(c *cli.Context, log api.Log) error {
	for _, gap := range log.Gaps {
		fmt.Fprintln(c.App.ErrWriter, "warning: "+gapText(gap))
	}
	for _, e := range slices.Backward(log.Entries) {
		if !c.Bool("json") {
			p.paragraph(stamp(e.Time)+"  ", cell(e.Host)+"  "+cell(e.Audit().Action())+"  "+cell(logText(e)))
			continue
		}
		data, err := json.Marshal(e)
		if err != nil {
			return err
		}
		p.printf("%s\n", data)
	}
	return p.out.Flush()
}
