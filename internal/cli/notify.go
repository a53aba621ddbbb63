package cli

import (
	"cmp"
	"context"
	"io"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/plaintext"
	"virtlvm/internal/client"
)

// maxSecret is the size limit of a file with a secret, in bytes.
const maxSecret = 64 << 10

func (p *program) notifyCommand() *cli.Command {
	return noun("notify", "Send alarms by mail, by webhook or to a chat service",
		p.notifyListCommand(), p.notifySetCommand(), p.notifyTestCommand(), p.notifyDeleteCommand())
}

func (p *program) notifySetCommand() *cli.Command {
	return spec{
		name:    "notify set",
		args:    "NAME",
		summary: "Create or replace a notification target",
		text: "Stores a mail or webhook target on all hosts, replacing all settings of the one with that name. One host then sends " +
			"it raised and cleared alarms, and automatic restarts. Mail needs --mail-to, --mail-from and --mail-server. " +
			"A chat service needs its --format. A FILE of `-` is standard input. Requires root.",
		example: "virtlvm notify set ops --mail-to ops@example.com --mail-from kvm@example.com --mail-server smtp.example.com",
		flags: []cli.Flag{
			&cli.StringSliceFlag{Name: "mail-to", Usage: "Send mail to `ADDRESS`; can be repeated"},
			valueFlag("mail-from", "Send mail from `ADDRESS`", ""),
			valueFlag("mail-server", "Use the SMTP `SERVER`, as HOST or HOST:PORT", ""),
			valueFlag("mail-security", "Encrypt with `METHOD`: starttls (port 587), tls (465) or none (25)", api.MailSTARTTLS),
			valueFlag("mail-user", "Log in as `USER`", ""),
			valueFlag("password-file", "Read the password of --mail-user from `FILE`", ""),
			valueFlag("webhook", "Post JSON to `URL`, which other users can see in the process list", ""),
			valueFlag("webhook-file", "Read the URL of the webhook from `FILE`", ""),
			valueFlag("header-file", "Read HTTP headers for the webhook from `FILE`, one NAME: VALUE per line", ""),
			valueFlag("format", "Write for `SERVICE`: plain, slack, mattermost, teams, discord, telegram, ntfy or gotify", api.FormatPlain),
			valueFlag("proxy", "Call the webhook through the HTTP or SOCKS5 proxy at `URL`", ""),
			valueFlag("proxy-file", "Read the URL of the proxy, which can contain a password, from `FILE`", ""),
			valueFlag("ca-file", "Also trust the certificates in the PEM `FILE`, of which all hosts get a copy", ""),
			valueFlag("heartbeat", "Send a heartbeat after `DURATION` without a message", "never"),
		},
		run: func(c *cli.Context, args []string) error {
			target, err := p.notifyTarget(c, args[0])
			if err != nil {
				return err
			}
			return request(p, c, slow, func(d *client.Client, ctx context.Context) (api.Replication, error) {
				return d.SetNotifyTarget(ctx, target)
			}, func(r api.Replication) error {
				if w := target.Webhook; w != nil && w.Format == "" && serviceOf(w.URL) != "" {
					p.paragraph("warning: ", "this service may not show the plain format; repeat the command with --format "+serviceOf(w.URL))
				}
				return p.replicated("set the notification target " + target.Name)(r)
			})
		},
	}.command()
}

func (p *program) notifyTarget(c *cli.Context, name string) (t api.NotifySetRequest, err error) {
	t = api.NotifySetRequest{Name: name, HeartbeatSeconds: int64((c.Duration("heartbeat") + time.Second - 1) / time.Second)}
	isMail := c.IsSet("mail-to") || given(c, "mail-from", "mail-server", "mail-security", "mail-user", "password-file") > 0
	files := []string{"password-file", "webhook-file", "header-file", "proxy-file", "ca-file"}
	switch {
	case len(slices.DeleteFunc(files, func(option string) bool { return c.String(option) != "-" })) > 1:
		err = misuse(c, "only one option can read standard input")
	case isMail && given(c, "format", "proxy", "proxy-file") > 0:
		err = misuse(c, "--format and --proxy apply only to a webhook")
	case isMail == (given(c, "webhook", "webhook-file", "header-file") > 0):
		err = misuse(c, "specify either the options for mail, such as --mail-to, or --webhook-file or --webhook")
	case isMail:
		t.Mail, err = p.mailSettings(c)
	default:
		t.Webhook, err = p.webhookSettings(c)
	}
	if err != nil {
		return t, err
	}
	ca, err := p.secretLines(c, "ca-file")
	t.CA = strings.Join(ca, "\n")
	return t, err
}

// serviceOf returns the format that the host of a URL suggests, if any.
func serviceOf(address string) string {
	u, err := url.Parse(address)
	if err != nil || strings.HasSuffix(u.Path, "/slack") {
		return ""
	}
	for domain, format := range map[string]string{
		"discord.com": api.FormatDiscord, "discordapp.com": api.FormatDiscord, "api.telegram.org": api.FormatTelegram, "ntfy.sh": api.FormatNtfy,
		"logic.azure.com": api.FormatTeams, "powerplatform.com": api.FormatTeams,
	} {
		if strings.HasSuffix("."+u.Hostname(), "."+domain) {
			return format
		}
	}
	return ""
}

func (p *program) mailSettings(c *cli.Context) (*api.MailSettings, error) {
	m := &api.MailSettings{
		Server: c.String("mail-server"), Security: strings.ToLower(c.String("mail-security")),
		From: c.String("mail-from"), To: listOption(c, "mail-to"), User: c.String("mail-user"),
	}
	err := required(c, "mail-from", "mail-server")
	switch {
	case err != nil:
	case len(m.To) == 0:
		err = misuse(c, "--mail-to is required")
	case given(c, "mail-user", "password-file") == 1:
		err = misuse(c, "specify both --mail-user and --password-file, or neither")
	default:
		m.Password, err = p.secretLine(c, "password-file")
	}
	return m, err
}

func (p *program) webhookSettings(c *cli.Context) (*api.WebhookSettings, error) {
	if given(c, "webhook", "webhook-file") != 1 {
		return nil, misuse(c, "specify either --webhook-file or --webhook")
	}
	if given(c, "proxy", "proxy-file") > 1 {
		return nil, misuse(c, "specify either --proxy-file or --proxy")
	}
	address, err := p.secretLine(c, "webhook-file")
	if err != nil {
		return nil, err
	}
	proxy, err := p.secretLine(c, "proxy-file")
	if err != nil {
		return nil, err
	}
	w := &api.WebhookSettings{
		URL: strings.TrimSpace(address + c.String("webhook")), Headers: map[string]string{},
		Format: strings.ToLower(c.String("format")), Proxy: strings.TrimSpace(proxy + c.String("proxy")),
	}
	lines, err := p.secretLines(c, "header-file")
	for _, header := range lines {
		name, value, found := strings.Cut(header, ":")
		if !found {
			return nil, usageError("--header-file: a line of %s is not of the form NAME: VALUE", c.String("header-file"))
		}
		w.Headers[strings.TrimSpace(name)] = strings.TrimSpace(value)
	}
	return w, err
}

// secretLine is secretLines for a file with one value.
func (p *program) secretLine(c *cli.Context, option string) (string, error) {
	lines, err := p.secretLines(c, option)
	if len(lines) > 1 {
		return "", usageError("--%s: %s has %d lines; it must have one", option, c.String(option), len(lines))
	}
	return optional(lines), err
}

// secretLines returns the lines that are not blank of the file that an option names, if any.
func (p *program) secretLines(c *cli.Context, option string) ([]string, error) {
	path, file := c.String(option), p.in
	if path == "" {
		return nil, nil
	}
	if path != "-" {
		var err error
		if file, err = os.Open(path); err != nil {
			return nil, usageError("--%s: %v", option, err)
		}
		defer file.Close()
	}
	data, err := io.ReadAll(io.LimitReader(file, maxSecret+1))
	if err != nil {
		return nil, usageError("--%s: %v", option, err)
	}
	if len(data) > maxSecret {
		return nil, usageError("--%s: %s is larger than %d bytes", option, path, maxSecret)
	}
	text, err := plaintext.Decode(data)
	if err != nil {
		return nil, usageError("--%s: cannot read %s: %v", option, path, err)
	}
	lines := slices.DeleteFunc(strings.Split(text, "\n"), func(s string) bool { return strings.TrimSpace(s) == "" })
	if len(lines) == 0 {
		return nil, usageError("--%s: %s is empty", option, path)
	}
	return lines, nil
}

func (p *program) notifyListCommand() *cli.Command {
	return spec{
		name:    "notify list",
		summary: "List the notification targets",
		text:    "Lists the targets without their secrets, each with its last delivery and any current failure.",
		example: "virtlvm notify list",
		run: func(c *cli.Context, _ []string) error {
			return requestList(p, c, quick, "notification targets", (*client.Client).NotifyTargets, func(all []api.NotifyTarget) error {
				return p.table("NAME|TYPE|DESTINATION|HEARTBEAT?|LAST SENT|BY?|PROBLEM", collect(all, notifyRow))
			})
		},
	}.command()
}

func notifyRow(t api.NotifyTarget) []string {
	destination := ""
	if t.Mail != nil {
		destination = list(t.Mail.To) + " through " + t.Mail.Server
	} else if t.Webhook != nil {
		destination = t.Webhook.URL + after(" as ", t.Webhook.Format) + after(" through ", t.Webhook.Proxy)
	}
	return []string{t.Name, t.Type, destination, duration(time.Duration(t.HeartbeatSeconds) * time.Second), stamp(t.LastSent), t.LastSender, t.Problem}
}

func (p *program) notifyTestCommand() *cli.Command {
	return spec{
		name:    "notify test",
		args:    "NAME",
		summary: "Send a test message from every host",
		text:    "Every host sends one message, because each can become the sender. Exits with status 9 if one of them fails. Requires root.",
		example: "virtlvm notify test ops",
		run: func(c *cli.Context, args []string) error {
			results, err := ask(c, slow, func(d *client.Client, ctx context.Context) ([]api.NotifyTest, error) {
				return d.TestNotifyTarget(ctx, args[0])
			})
			if err != nil {
				return err
			}
			err = show(p, c, results, func([]api.NotifyTest) error {
				return p.table("HOST|RESULT", collect(results, func(r api.NotifyTest) []string { return []string{r.Host, cmp.Or(r.Problem, "sent")} }))
			})
			if err == nil && slices.ContainsFunc(results, func(r api.NotifyTest) bool { return r.Problem != "" }) {
				return problemsFound{}
			}
			return err
		},
	}.command()
}

func (p *program) notifyDeleteCommand() *cli.Command {
	return spec{
		name:    "notify delete",
		args:    "NAME",
		summary: "Delete a notification target",
		text:    "Deletes the target, its secrets and its undelivered events on all hosts. Requires root.",
		example: "virtlvm notify delete ops",
		run: func(c *cli.Context, args []string) error {
			return request(p, c, slow, func(d *client.Client, ctx context.Context) (api.Replication, error) {
				return d.DeleteNotifyTarget(ctx, args[0])
			}, p.replicated("deleted the notification target "+args[0]))
		},
	}.command()
}
