package cli

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

func (p *program) haCommand() *cli.Command {
	return noun("ha", "Restart guests automatically after a failure",
		p.haEnableCommand(), p.haDisableCommand(), p.haSetCommand(), p.haStatusCommand())
}

func (p *program) haEnableCommand() *cli.Command {
	job := guestJob{kind: api.KindHAEnable, parallel: parallelCommands, configure: configureRestart}
	return p.forGuests(spec{
		name:    "ha enable",
		summary: "Restart registered guests automatically",
		text: "When the guest's host or QEMU fails, a surviving host starts the guest as soon as its locks are free. A guest that " +
			"was shut down on purpose stays down, and one that has already failed is restarted at once. Every host involved " +
			"needs a watchdog, and all disks must be on shared " +
			"storage. Repeat the command to change a setting or to reset the count of restarts.",
		example: "virtlvm ha enable db1 --priority 10 --delay 30s --apart databases",
		flags: backgroundFlags(
			valueFlag("priority", "Restart guests with a higher `NUMBER` first", "0"),
			valueFlag("hosts", "The allowed hosts as a `LIST`; the same as in guest set", "all"),
			valueFlag("apart", "Keep the guest on another host than the other members of `GROUP`, where possible; an empty name leaves the group", "none"),
			valueFlag("delay", "After starting the guest, wait `DURATION` before starting lower priorities", "0s"),
			valueFlag("max-restarts", "Give up after `NUMBER` restarts without ten minutes of uptime in between", "5"),
		),
	}, job)
}

func configureRestart(c *cli.Context, job *guestJob) (err error) {
	shared := api.HAArgs{Apart: optionalGroup(c, "apart")}
	if shared.Priority, err = optionalNumber(c, "priority"); err != nil {
		return err
	}
	if shared.MaxRestarts, err = optionalNumber(c, "max-restarts"); err != nil {
		return err
	}
	if shared.Hosts, err = optionalHosts(c, "hosts"); err != nil {
		return err
	}
	if c.IsSet("delay") {
		shared.Delay = new(int64(math.Ceil(c.Duration("delay").Seconds())))
	}
	job.arguments = func(_ *cli.Context, guest string) (any, error) {
		a := shared
		a.Guest = guest
		return a, nil
	}
	return nil
}

func optionalNumber(c *cli.Context, flag string) (number *int, err error) {
	if c.IsSet(flag) {
		n, err := strconv.Atoi(strings.TrimSpace(c.String(flag)))
		if err != nil {
			return nil, usageError("--%s: %q is not a whole number", flag, c.String(flag))
		}
		number = &n
	}
	return number, nil
}

func optionalGroup(c *cli.Context, flag string) *string {
	if !c.IsSet(flag) {
		return nil
	}
	return new(strings.TrimSpace(c.String(flag)))
}

func optionalHosts(c *cli.Context, flag string) (hosts *[]string, err error) {
	if c.IsSet(flag) {
		hosts = &[]string{}
	}
	for _, text := range strings.FieldsFunc(c.String(flag), func(r rune) bool { return r == ',' || r == ' ' }) {
		host, err := resolveHost(c, text)
		if err != nil {
			return nil, fmt.Errorf("--%s: %w", flag, err)
		}
		*hosts = append(*hosts, host)
	}
	return hosts, nil
}

func (p *program) haDisableCommand() *cli.Command {
	job := guestJob{kind: api.KindHADisable, parallel: parallelCommands, trustsNames: true}
	job.arguments = func(_ *cli.Context, guest string) (any, error) { return api.RegisterArgs{Guest: guest}, nil }
	job.needless = func(_ *cli.Context, g api.ClusterGuest, _ bool) string {
		if !g.Registered && g.Problem == "" {
			return "it is not registered"
		}
		return ""
	}
	job.question = func(_ *cli.Context, guests string) string { return "Stop restarting " + guests + " automatically?" }
	return p.forGuests(spec{
		name:    "ha disable",
		summary: "Stop restarting guests automatically",
		text: "The guest keeps running and remains registered. It keeps the placement rules from `virtlvm guest set`, but not " +
			"those that only `virtlvm ha enable` has set. " + asksUnlessNamed,
		example: "virtlvm ha disable db1",
		flags:   backgroundFlags(),
	}, job)
}

func (p *program) haSetCommand() *cli.Command {
	return spec{
		name:    "ha set",
		needs:   "--network-failover SWITCH",
		summary: "Change the settings of the cluster for automatic restarts",
		text: "With network failover, an HA guest whose network has had no uplink for a minute moves to a host that confirms " +
			"through the shared storage that the network works there. It is migrated if possible, and otherwise restarted.",
		example: "virtlvm ha set --network-failover on",
		flags:   backgroundFlags(valueFlag("network-failover", "Turn network failover on or off, as `SWITCH` says", "")),
		run: func(c *cli.Context, _ []string) error {
			on, valid := map[string]bool{"on": true, "off": false}[strings.ToLower(c.String("network-failover"))]
			if !valid {
				return misuse(c, "specify --network-failover on or --network-failover off")
			}
			return p.submit(c, api.KindHASet, api.HASetArgs{NetworkFailover: &on})
		},
	}.command()
}

func (p *program) haStatusCommand() *cli.Command {
	return spec{
		name:    "ha status",
		args:    "[GUEST]",
		summary: "Show the guests that are restarted automatically",
		text: "HA is protected (running, and another host would restart it), unprotected (running, but it would stay down or " +
			"overcommit a host), " +
			"stopped (on purpose), waiting (for a failing host to give the guest up), " +
			"restarting, failed (no restarts left), blocked (its host died without a watchdog) or unknown. Without GUEST, the text " +
			"also shows each host's lost uplinks, and whether it migrates its guests when it shuts down. A host is ready only if its HA " +
			"guests are protected and it could restart those of the others. `virtlvm host show` has the forecast for its failure.",
		example: "virtlvm ha status",
		flags:   []cli.Flag{boolFlag("hosts", "Show only the hosts and the settings of the cluster, also as JSON")},
		run: func(c *cli.Context, args []string) error {
			if c.Bool("hosts") && len(args) > 0 {
				return misuse(c, "--hosts takes no guest")
			} else if c.Bool("hosts") {
				return request(p, c, slow, (*client.Client).HA, p.haHosts)
			}
			c.Context = client.ForDisplay(c.Context) // both queries wait only once for a silent host
			err := requestList(p, c, slow, "guests", func(conn *client.Client, ctx context.Context) ([]api.ClusterGuest, error) {
				all, err := conn.ClusterGuests(ctx)
				selected := slices.DeleteFunc(all.Guests, func(g api.ClusterGuest) bool {
					return len(args) == 0 && g.HA == nil || len(args) > 0 && g.Name != args[0]
				})
				if err == nil && len(args) > 0 && len(selected) == 0 {
					err = api.Errorf(api.KindNotFound, "guest %s was not found; see `virtlvm list`", args[0])
				}
				return selected, err
			}, p.haGuests)
			if err != nil || len(args) > 0 || c.Bool("json") {
				return err
			}
			hosts, err := ask(c, slow, (*client.Client).HA)
			if err != nil {
				warn(c, "cannot show the hosts: "+err.Error())
				return nil
			}
			p.printf("\n")
			return p.haHosts(hosts)
		},
	}.command()
}

func (p *program) haHosts(s api.HAStatus) error {
	p.printf("network failover is %s\n", map[bool]string{true: "on", false: "off"}[s.NetworkFailover])
	return p.table("HOST|STATE|NO UPLINK|AT SHUTDOWN|DETAIL", collect(s.Hosts, func(h api.HAHost) []string {
		shutdown := ""
		if h.State != api.HAHostUnreachable {
			shutdown = map[bool]string{true: "migrates guests", false: "stops guests"}[h.MigratesAtShutdown]
		}
		detail := cmp.Or(h.Detail+after(": ", strings.Join(h.Leaving, ", ")), after("it is taking back ", strings.Join(h.Returning, ", ")))
		return []string{h.Host, h.State, strings.Join(h.NoUplink, ", "), shutdown, detail}
	}))
}

// haGuests shows groups and delays only if a guest has one.
func (p *program) haGuests(guests []api.ClusterGuest) error {
	headings := "GUEST|STATE|HOST|HA|PRIORITY?|RESTARTS?|ALLOWED HOSTS|"
	related := slices.ContainsFunc(guests, func(g api.ClusterGuest) bool { return g.HA != nil && (g.HA.Apart != "" || g.HA.Delay > 0) })
	if related {
		headings += "APART|DELAY|"
	}
	return p.table(headings+"RESTARTS ON?|DETAIL", collect(guests, func(g api.ClusterGuest) []string {
		broken := strings.Join(g.BrokenRules, "; ")
		if g.HA == nil { // the one guest that was asked for
			return []string{g.Name, g.State, g.Host, "disabled", "", "", strings.Join(g.Rules.Hosts, ","), "", cmp.Or(g.Problem, broken)}
		}
		row := []string{
			g.Name, g.State, g.Host, g.HA.State, strconv.Itoa(g.HA.Priority), fmt.Sprintf("%d of %d", g.HA.Restarts, g.HA.MaxRestarts),
			cmp.Or(strings.Join(g.HA.Hosts, ","), "all"),
		}
		if related {
			row = append(row, g.HA.Apart, fmt.Sprint(g.HA.Delay, "s"))
		}
		row = append(row, g.HA.RestartsOn)
		detail := cmp.Or(g.HA.Detail, g.Problem)
		if detail != "" {
			detail += after("; ", broken)
		}
		return append(row, cmp.Or(detail, broken, map[bool]string{true: "it has no panic device"}[g.HA.NoPanicDevice]))
	}))
}
