package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/client"
)

// Exit codes of `alarm list`, from the Monitoring Plugins Development Guidelines.
const (
	pluginOK = iota
	pluginWarning
	pluginCritical
	pluginUnknown
)

func (p *program) alarmCommand() *cli.Command {
	return noun("alarm", "List and silence the alarms of the cluster", p.alarmListCommand(), p.alarmSilenceCommand(), p.alarmUnsilenceCommand())
}

func (p *program) alarmListCommand() *cli.Command {
	return spec{
		name:    "alarm list",
		summary: "List the alarms of all hosts",
		text: "Prints a summary line, followed by each alarm with its key. Exits like a monitoring plugin: 0 without alarms, 1 for " +
			"warnings, 2 for a critical alarm, and 3 if the command itself fails. Silenced alarms are listed, but do not count.",
		example: "virtlvm alarm list",
		run: func(c *cli.Context, _ []string) error {
			var silences []api.Silence
			alarms, err := ask(c, time.Minute, func(d *client.Client, ctx context.Context) ([]api.Alarm, error) {
				alarms, err := d.Alarms(ctx)
				if err == nil && !c.Bool("json") {
					silences, _ = d.Silences(ctx) //nolint:errcheck // the failure is an alarm
				}
				return alarms, err
			})
			if err != nil {
				return err
			}
			code, headline := pluginResult(alarms)
			if err := show(p, c, alarms, func([]api.Alarm) error { return p.alarmList(headline, alarms, silences) }); err != nil || code == pluginOK {
				return err
			}
			return exitStatus{code: code}
		},
	}.command()
}

// pluginResult returns the exit code and the first line of a monitoring plugin.
func pluginResult(alarms []api.Alarm) (code int, headline string) {
	active := slices.DeleteFunc(slices.Clone(alarms), func(a api.Alarm) bool { return !a.SilencedUntil.IsZero() })
	silenced := ""
	if n := len(alarms) - len(active); n > 0 {
		silenced = fmt.Sprintf(", %d silenced", n)
	}
	if len(active) == 0 {
		return pluginOK, "OK - no active alarms" + silenced
	}
	critical := len(slices.DeleteFunc(slices.Clone(active), func(a api.Alarm) bool { return a.Severity != api.SeverityCritical }))
	counts := fmt.Sprintf("%d critical, %d warning%s: %s", critical, len(active)-critical, silenced, active[0].Title)
	if critical > 0 {
		return pluginCritical, "CRITICAL - " + counts
	}
	return pluginWarning, "WARNING - " + counts
}

// pluginText replaces the character that starts a plugin's performance data.
func pluginText(text string) string { return strings.ReplaceAll(text, "|", "/") }

// asPlugin gives every failure of `alarm list` the status UNKNOWN.
func (p *program) asPlugin(err error, asJSON bool) error {
	if _, decided := errors.AsType[exitStatus](err); decided || err == nil {
		return err
	}
	if asJSON {
		return exitStatus{pluginUnknown, err}
	}
	p.printf("VIRTLVM UNKNOWN - %s\n", pluginText(line(err.Error())))
	return exitStatus{code: pluginUnknown}
}

func (p *program) alarmList(headline string, alarms []api.Alarm, silences []api.Silence) error {
	p.printf("VIRTLVM %s\n", pluginText(line(headline)))
	for _, a := range alarms {
		p.printf("\n")
		p.paragraph("", alarmLabel(a))
		p.paragraph("  ", pluginText(alarm.Text(a)))
	}
	for _, s := range silences {
		if !slices.ContainsFunc(alarms, func(a api.Alarm) bool { return a.Key == s.Key }) {
			p.printf("\n")
			p.paragraph("", s.Key+": not raised, silenced until "+stamp(s.Until))
		}
	}
	return nil
}

func alarmLabel(a api.Alarm) string {
	label := a.Key + ": " + a.Severity
	return label + after(" on ", list(a.Hosts)) + after(" since ", stamp(a.Since)) + after(", silenced until ", stamp(a.SilencedUntil))
}

func (p *program) alarmSilenceCommand() *cli.Command {
	return spec{
		name:    "alarm silence",
		args:    "KEY",
		needs:   "--for DURATION",
		summary: "Silence an alarm for a time",
		text: "A silenced alarm is not sent, and does not affect the exit code of `virtlvm alarm list`. The silence applies to all " +
			"hosts, and can be set before the alarm is raised. An alarm that outlasts it is then sent.",
		example: "virtlvm alarm silence host/kvm-b --for 2h",
		flags:   []cli.Flag{valueFlag("for", "End the silence after `DURATION`, at most 366 days", "")},
		run: func(c *cli.Context, args []string) error {
			if err := required(c, "for"); err != nil {
				return err
			}
			q := api.SilenceRequest{Key: args[0], Seconds: int64(c.Duration("for") / time.Second)}
			done := "silenced " + q.Key
			return request(p, c, slow, func(d *client.Client, ctx context.Context) (api.Replication, error) {
				r, err := d.Silence(ctx, q)
				if err != nil || c.Bool("json") {
					return r, err
				}
				if alarms, err := d.Alarms(ctx); err == nil && !slices.ContainsFunc(alarms, func(a api.Alarm) bool { return a.Key == q.Key }) {
					done += ", which is not raised at present,"
				}
				return r, nil
			}, func(r api.Replication) error { return p.replicated(done)(r) })
		},
	}.command()
}

func (p *program) alarmUnsilenceCommand() *cli.Command {
	return spec{
		name:    "alarm unsilence",
		args:    "KEY",
		summary: "End the silence of an alarm",
		text:    "Ends the silence on all hosts. `virtlvm alarm list` shows the silences.",
		example: "virtlvm alarm unsilence host/kvm-b",
		run: func(c *cli.Context, args []string) error {
			return request(p, c, slow, func(d *client.Client, ctx context.Context) (api.Replication, error) {
				return d.Unsilence(ctx, args[0])
			}, p.replicated("ended the silence of "+args[0]))
		},
	}.command()
}

// replicated prints which hosts have stored a change.
func (p *program) replicated(done string) func(api.Replication) error {
	return func(r api.Replication) error {
		p.paragraph("", done+after(" on ", strings.Join(r.Hosts, ", ")))
		for _, m := range r.Missed {
			p.paragraph("warning: ", m.Host+" has not stored the change, and will catch up later: "+m.Problem)
		}
		return nil
	}
}
