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
	return noun("host", "Manage cluster hosts", p.hostListCommand(), p.hostShowCommand(), p.hostDrainCommand(), p.hostRestoreCommand(),
		p.hostLeaveCommand(), p.hostRemoveCommand(), p.hostFencedCommand())
}

func (p *program) hostListCommand() *cli.Command {
	return spec{
		name:    "host list",
		summary: "List cluster hosts",
		text: "Lists the members of all lockspaces and the configured peers. STATE is reported by sanlock: live, fail (not " +
			"renewing its leases), dead (failed or left) or unknown; `drained` is added for a host that is out of placement. RENEWED is the time since the last observed lease " +
			"renewal. LATENCY is the response time of the host's daemon, and CLOCK the offset of its clock. EX and SH " +
			"count its exclusive and shared locks; `?` means that the leases cannot be read.",
		example: "virtlvm host list",
		run: func(c *cli.Context, _ []string) error {
			return requestList(p, c, slow, "hosts", (*client.Client).Hosts, func(hosts []api.Host) error {
				return p.table(hostHeadings, collect(hosts, hostRow))
			})
		},
	}.command()
}

func (p *program) hostShowCommand() *cli.Command {
	return spec{
		name:    "host show",
		args:    "[HOST]",
		summary: "Show details of a host",
		text:    "Shows the state of HOST, or of this host. See `virtlvm host list` for the meaning of the fields.",
		example: "virtlvm host show kvm-b",
		run: func(c *cli.Context, args []string) error {
			hosts, err := ask(c, slow, (*client.Client).Hosts)
			if err != nil {
				return err
			}
			i := slices.IndexFunc(hosts, func(h api.Host) bool { return h.Name == optional(args) || h.Self && len(args) == 0 })
			if i < 0 {
				names := collect(hosts, func(h api.Host) string { return h.Name })
				return notFound("host %q not found; known hosts: %s", cmp.Or(optional(args), parse.Localhost), cmp.Or(list(names), "none"))
			}
			return show(p, c, hosts[i], p.host)
		},
	}.command()
}

const hostHeadings = "HOST|ID|VGS|STATE|RENEWED|LATENCY|CLOCK|VERSION|EX|SH|PROBLEM"

func (p *program) host(h api.Host) error {
	values := hostRow(h)
	for i, name := range strings.Split(strings.ToLower(hostHeadings), "|") {
		p.field(name, values[i])
	}
	return nil
}

func hostRow(h api.Host) []string {
	var age, latency, clock, version string
	state := hostState(h.State, h.FreeIn)
	if h.Age >= 0 {
		age = fmt.Sprintf("%ds ago", h.Age)
	}
	if h.Daemon != nil {
		version, h.Problem = h.Daemon.Version, cmp.Or(h.Problem, after("lacks ", strings.Join(h.Daemon.Lacks, ", ")))
		if h.Daemon.Drained {
			state = strings.TrimPrefix(state+", drained", ", ")
		}
		if !h.Self {
			latency, clock = duration(h.Daemon.Latency), clockOffset(h.Daemon.Clock)
		}
	}
	return []string{
		hostLabel(h.Name, h.Self), identifier(h.HostID), strings.Join(h.VGs, " "), state,
		age, latency, clock, version, lockCount(h.Exclusive), lockCount(h.Shared), h.Problem,
	}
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
