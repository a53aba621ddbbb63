package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
	"virtlvm/internal/config/parse"
)

func (p *program) hostCommand() *cli.Command {
	return noun("host", "Manage cluster hosts", p.hostListCommand(), p.hostShowCommand(), p.hostNetworksCommand(), p.hostDrainCommand(),
		p.hostRestoreCommand(), p.hostLeaveCommand(), p.hostSyncCommand(), p.hostRemoveCommand(), p.hostFencedCommand(),
		alias("undrain", p.hostRestoreCommand()))
}

func (p *program) hostListCommand() *cli.Command {
	return spec{
		name:    "host list",
		summary: "List cluster hosts",
		text: "Lists the members of all lockspaces and the configured peers. STATE is reported by sanlock: live, fail (not " +
			"renewing its leases), dead (failed or left) or unknown; `drained` is added for a host that is out of placement. " +
			"GUESTS counts the running guests, ASSIGNED is their memory, and FREE what a new guest can use. TAKEOVER says whether " +
			"the other hosts would restart all its HA guests, without overcommitting their memory, if it failed now: possible, " +
			"incomplete, unknown or `no HA guests`.\n\n" +
			"With --verbose, RENEWED is the time since the last observed lease renewal. LATENCY is the response time of the host's " +
			"daemon, and CLOCK the offset of its clock. EX and SH count its exclusive and shared locks; `?` means that the leases " +
			"cannot be read.",
		example: "virtlvm host list",
		flags:   []cli.Flag{verboseFlag()},
		run: func(c *cli.Context, _ []string) error {
			return requestList(p, c, slow, "hosts", listHosts, func(hosts []listedHost) error {
				if p.concise(c) {
					return p.table("HOST|STATE|GUESTS|MEMORY|ASSIGNED|FREE?|TAKEOVER|VERSION?|PROBLEM", collect(hosts, conciseHostRow))
				}
				return p.table(hostHeadings, collect(hosts, hostRow))
			})
		},
	}.command()
}

// listedHost is the JSON of `host list`.
type listedHost struct {
	api.Host
	Capacity *api.HostCapacity `json:"capacity,omitempty"` // absent unless the host has answered
}

//nolint:revive // it has the signature of a method expression
func listHosts(conn *client.Client, ctx context.Context) ([]listedHost, error) {
	hosts, err := conn.Hosts(ctx)
	if err != nil {
		return nil, err
	}
	capacities, _ := briefly(ctx, conn.Capacity)
	return collect(hosts, func(h api.Host) listedHost {
		listed := listedHost{Host: h}
		if i := slices.IndexFunc(capacities, func(c api.HostCapacity) bool { return c.Host == h.Name && c.Problem == "" }); i >= 0 {
			listed.Capacity = &capacities[i]
		}
		return listed
	}), nil
}

func (p *program) hostShowCommand() *cli.Command {
	return spec{
		name:    "host show",
		args:    "[HOST]",
		summary: "Show details of a host",
		text: "Shows the state of HOST, or of this host. See `virtlvm host list` for the meaning of the fields. A table follows with " +
			"what would become of each of its HA guests if it failed now: which host would restart it, or why none would.\n\n" +
			"root and the group virtlvm also see its uptime, its latest entries in the log, and its last outage, even while it is " +
			"down: when it was last known to work, the most likely cause with the evidence, what became of each guest, and its last " +
			"figures and error lines. The WAIT columns are the pressure in /proc/pressure. With --json, the last ten outages are included.",
		example: "virtlvm host show kvm-b",
		run: func(c *cli.Context, args []string) error {
			describe := func(conn *client.Client, ctx context.Context) (shownHost, error) {
				return describeHost(ctx, conn, optional(args))
			}
			return request(p, c, slow, describe, p.hostWithHistory)
		},
	}.command()
}

func unknownHost(name string, hosts []listedHost) error {
	names := collect(hosts, func(h listedHost) string { return h.Name })
	return notFound("host %q not found; known hosts: %s", cmp.Or(name, parse.Localhost), cmp.Or(list(names), "none"))
}

const hostHeadings = "HOST|ID|VGS|STATE|RENEWED|LATENCY|CLOCK|VERSION|EX|SH|GUESTS|MEMORY|ASSIGNED|FREE|PROBLEM|TAKEOVER"

func (p *program) hostFields(h listedHost) {
	values := hostRow(h)
	for i, name := range strings.Split(strings.ToLower(hostHeadings), "|") {
		p.field(name, values[i])
	}
	if h.Capacity == nil {
		return
	}
	for _, obstacle := range h.Capacity.Obstacles {
		if obstacle != h.problem() {
			p.field("problem", obstacle)
		}
	}
}

func (p *program) hostForecast(h listedHost) error {
	if h.Capacity == nil || len(h.Capacity.Forecast) == 0 {
		return nil
	}
	p.printf("\nIf %s fails:\n", line(h.Name))
	return p.table("GUEST|OUTCOME|ON|REASON", collect(h.Capacity.Forecast, func(g api.GuestForecast) []string {
		return []string{g.Guest, g.Outcome, g.To, g.Reason}
	}))
}

func hostRow(h listedHost) []string {
	var age, latency, clock string
	if h.Age >= 0 {
		age = fmt.Sprintf("%ds ago", h.Age)
	}
	if h.Daemon != nil && !h.Self {
		latency = duration(h.Daemon.Latency)
		clock = clockOffset(h.Daemon.Clock)
	}
	return slices.Concat([]string{
		hostLabel(h.Name, h.Self), identifier(h.HostID), strings.Join(h.VGs, " "), h.state(),
		age, latency, clock, h.daemon().Version, lockCount(h.Exclusive), lockCount(h.Shared),
	}, h.load(), []string{h.problem(), h.takeover()})
}

func conciseHostRow(h listedHost) []string {
	return slices.Concat([]string{hostLabel(h.Name, h.Self), h.state()}, h.load(), []string{h.takeover(), h.daemon().Version, h.problem()})
}

func (h listedHost) daemon() *api.HostDaemon { return cmp.Or(h.Daemon, &api.HostDaemon{}) }

func (h listedHost) problem() string {
	var obstacle string
	if h.Capacity != nil && !h.isDrained() {
		obstacle = cmp.Or(h.Capacity.Obstacles...)
	}
	return cmp.Or(h.Problem, after("lacks ", strings.Join(h.daemon().Lacks, ", ")), obstacle)
}

func (h listedHost) takeover() string {
	if h.Capacity == nil {
		return ""
	}
	return h.Capacity.Takeover
}

func (h listedHost) isDrained() bool { return h.Drained || h.daemon().Drained }

func (h listedHost) state() string {
	state := hostState(h.State, h.FreeIn)
	if h.isDrained() {
		return strings.TrimPrefix(state+", drained", ", ")
	}
	return state
}

// load returns the cells GUESTS, MEMORY, ASSIGNED and FREE.
func (h listedHost) load() []string {
	c := h.Capacity
	if c == nil {
		return make([]string, 4)
	}
	return []string{number(c.Guests), shortSize(c.Memory), shortSize(c.Assigned), shortSize(c.Free)}
}

func hostLabel(name string, self bool) string {
	if self {
		return name + " (this)"
	}
	return name
}

func hostState(state string, freeIn int) string {
	if freeIn > 0 {
		return fmt.Sprintf("%s, free in %ds", state, freeIn)
	}
	return state
}

// clockOffset formats a difference between clocks: "+3s", "-12ms" or "same".
func clockOffset(d time.Duration) string {
	sign := "+"
	if d < 0 {
		sign, d = "-", -d
	}
	if d < time.Millisecond {
		return "same"
	}
	return sign + duration(d)
}

func lockCount(n int) string {
	if n < 0 {
		return "?"
	}
	return number(n)
}

func (p *program) hostFencedCommand() *cli.Command {
	return spec{
		name:    "host fenced",
		args:    "HOST",
		summary: "Declare that a host is powered off",
		text: "Applies only to volume groups without lvmlockd (`unsafe_claims` in virtlvm.toml(5)), where an unreachable " +
			"member prevents the others from starting guests. Declares, to this host only, that HOST is powered off or " +
			"disconnected from the storage. Requires root. A host that still responds is refused.\n\n" +
			"Warning: if HOST can still write to the storage, starting its guests here corrupts their disks.\n\n" +
			"The declaration ends when HOST responds again, this host reboots, or you use --withdraw.",
		example: "virtlvm host fenced kvm-b",
		flags:   []cli.Flag{boolFlag("withdraw", "Clear the host's fenced status")},
		run: func(c *cli.Context, args []string) error {
			return request(p, c, slow, func(d *client.Client, ctx context.Context) (api.Command, error) {
				return d.DeclareFenced(ctx, api.FencedRequest{Host: args[0], Withdraw: c.Bool("withdraw")})
			}, p.outcome)
		},
	}.command()
}
