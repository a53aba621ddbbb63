package cli

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/client"
	"virtlvm/internal/peer"
	"virtlvm/internal/peer/hosts"
)

// hostKeyDir contains the SSH server's keys; see HostKey in sshd_config(5).
const hostKeyDir = "/etc/ssh"

func (p *program) peerCommand() *cli.Command {
	return noun("peer", "Manage the SSH connections between daemons", p.peerAuthorizeCommand(), p.peerTestCommand())
}

func (p *program) peerAuthorizeCommand() *cli.Command {
	return spec{
		name:    "peer authorize",
		summary: "Print the SSH entries that other hosts need",
		text: "Creates the daemon's SSH key if it is missing, and prints the lines to add to `authorized_keys` and " +
			"`known_hosts` on every other host. Requires root.",
		example: "virtlvm peer authorize",
		local:   true,
		run:     p.peerAuthorize,
	}.command()
}

func (p *program) peerAuthorize(c *cli.Context, _ []string) error {
	known, err := ask(c, quick, (*client.Client).Peers)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "virtlvm-")
	if err != nil {
		return fmt.Errorf("cannot create a directory for the output of ssh-keygen: %w", err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	a, err := peer.Authorize(c.Context, run.NewExec(run.ExecOptions{OutDir: dir}), known.Host, known.SSHDir, hostKeyDir)
	if err != nil {
		return err
	}
	return show(p, c, a, func(a peer.Authorization) error {
		p.printf("# On every other host, add to ~root/.ssh/authorized_keys:\n%s\n\n", a.AuthorizedKeys)
		p.printf("# On every other host, add to %s/known_hosts (if this host is reached\n# at another address or port, replace %s with ADDRESS or [ADDRESS]:PORT):\n", known.SSHDir, a.Host)
		for _, key := range a.KnownHosts {
			p.printf("%s\n", key)
		}
		if len(a.KnownHosts) == 0 {
			p.printf("# none: no SSH host keys found in %s; install openssh-server\n", hostKeyDir)
		}
		return nil
	})
}

func (p *program) peerTestCommand() *cli.Command {
	return spec{
		name:    "peer test",
		args:    "[HOST...]",
		summary: "Test the connections to other hosts",
		text: "Connects to the specified hosts, or to all known hosts, in the same way as the daemon. Live migration " +
			"requires connections in both directions, so run the test on every host. Exits with status 9 if a host is " +
			"unreachable. Requires root.",
		example: "virtlvm peer test kvm-b",
		local:   true,
		run:     p.peerTest,
	}.command()
}

// peerResult is one host in the JSON of `peer test`. Durations are in nanoseconds.
type peerResult struct {
	Name    string        `json:"name"`
	URL     string        `json:"url,omitempty"`
	OK      bool          `json:"ok"`
	Connect time.Duration `json:"connect"` // until the peer has reported its version
	Latency time.Duration `json:"latency"` // of a subsequent request
	Version *api.Version  `json:"version"` // null when it is not known
	Error   string        `json:"error,omitempty"`
}

// peerReport is the JSON of `peer test`.
type peerReport struct {
	Host    string       `json:"host"`
	Peers   []peerResult `json:"peers"`
	Problem string       `json:"problem,omitempty"` // why the list of hosts is incomplete
}

func (p *program) peerTest(c *cli.Context, names []string) error {
	known, err := ask(c, quick, (*client.Client).Peers)
	if err != nil {
		return err
	}
	report := peerReport{Host: known.Host, Peers: []peerResult{}}
	if len(names) == 0 {
		report.Problem = known.Problem
	}
	urls := map[string]string{}
	for _, k := range known.Peers {
		urls[k.Name] = k.URL
		if c.NArg() == 0 {
			names = append(names, k.Name)
		}
	}
	for _, name := range names {
		if _, listed := urls[name]; !listed {
			report.Problem = known.Problem
			if known.Discover {
				urls[name] = peer.DiscoveredURL(name)
			}
		}
		if os.Geteuid() != 0 && strings.HasPrefix(urls[name], "ssh://") {
			return api.NewError(api.KindForbidden, "peer test must be run as root to read the daemon's SSH key")
		}
	}
	report.Peers = probe(c.Context, known, urls, names)
	if err := show(p, c, report, p.peerReport); err != nil {
		return err
	}
	bad := report.Problem != "" && c.NArg() == 0 // an incomplete list does not affect named hosts
	for _, r := range report.Peers {
		bad = bad || !r.OK
	}
	if bad {
		return problemsFound{}
	}
	return nil
}

// probe connects to each host with the daemon's key and settings.
func probe(ctx context.Context, known api.Peers, urls map[string]string, names []string) []peerResult {
	const parallel = 16
	peers := peer.New(peer.Options{
		Self: func() string { return known.Host },
		Config: func() peer.Config {
			return peer.Config{
				Hosts: urls, SSHDir: known.SSHDir, Parallel: parallel,
				ConnectTimeout: known.ConnectTimeout, CallTimeout: 3*known.ConnectTimeout + time.Second,
			}
		},
		Log: slog.New(slog.DiscardHandler),
	})
	defer peers.Close()
	reports := make([]peer.Report, len(names)) // a host that is refused has a version too
	missing := hosts.Tell(ctx, peers.Group(api.SortedSet(names)), func(ctx context.Context, name string) (err error) {
		reports[slices.Index(names, name)], err = peers.Probe(ctx, name)
		return err
	})
	results := make([]peerResult, len(names))
	for i, name := range names {
		r := reports[i]
		err := missing.Of(name)
		results[i] = peerResult{Name: name, URL: urls[name], OK: err == nil, Connect: r.Connect, Latency: r.Latency}
		if r.Version.ProtocolMajor != 0 {
			results[i].Version = &r.Version
		}
		if err != nil {
			results[i].Error = err.Error()
		}
	}
	return results
}

func (p *program) peerReport(r peerReport) error {
	if r.Problem != "" {
		p.paragraph("", "cannot list all hosts: "+line(r.Problem))
	}
	if len(r.Peers) == 0 {
		p.printf("no peers\n")
		return nil
	}
	var rows [][]string
	for _, host := range r.Peers {
		result := host.Error
		if host.OK {
			result = fmt.Sprintf("ok: virtlvm %s, latency %s, connected in %s", host.Version.Version, duration(host.Latency), duration(host.Connect))
		}
		rows = append(rows, []string{host.Name, host.URL, result})
	}
	return p.table("PEER|ADDRESS|RESULT", rows)
}
