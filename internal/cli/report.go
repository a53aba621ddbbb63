package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/diagnostics"
	"virtlvm/internal/base/run"
	"virtlvm/internal/cli/report"
	"virtlvm/internal/client"
	"virtlvm/internal/config"
	"virtlvm/internal/san/vgmeta"
)

func (p *program) reportCommand() *cli.Command {
	return spec{
		name:    "report",
		args:    "[ARCHIVE]",
		summary: "Collect an archive from all hosts for a bug report",
		text: "Writes the state, checks, configuration, guest definitions, newest LVM backups and recent logs of each host to the " +
			"new file ARCHIVE, by default virtlvm-report-TIME.tar.gz. It omits keys, seeds, TPM state and passwords, but not names and addresses. " +
			"If virtlvmd is down, it covers only this host. Requires root.",
		example: "virtlvm report",
		run: func(c *cli.Context, args []string) error {
			name := "virtlvm-report-" + time.Now().UTC().Format("20060102T150405Z")
			file := cmp.Or(optional(args), name+".tar.gz")
			out, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
			if errors.Is(err, fs.ErrExist) {
				return api.NewError(api.KindInUse, "cannot create the report: "+file+" exists; specify a new file")
			} else if err != nil {
				return usageError("cannot create the report: %v; specify a file in a writable directory", err)
			}
			summary, err := writeReport(c, out, name)
			if err = errors.Join(err, out.Close()); err != nil {
				_ = os.Remove(file) // the cause matters more
				return fmt.Errorf("cannot write the report %s: %w", file, err)
			}
			summary.File = file
			return show(p, c, summary, func(s report.Summary) error {
				p.paragraph("", fmt.Sprintf("wrote %s with the files of %s; review it before you publish it", s.File, cmp.Or(list(s.Hosts), "no host")))
				for _, text := range s.Missing {
					p.paragraph("missing: ", cell(text))
				}
				return nil
			})
		},
	}.command()
}

func writeReport(c *cli.Context, out *os.File, name string) (report.Summary, error) {
	conn, done, err := connect(c)
	if err != nil {
		return report.Summary{}, err
	}
	defer done()
	_, err = limited(c, quick, func(ctx context.Context) (api.ReportPart, error) { return conn.ReportPart(ctx, api.ReportRequest{}) })
	if local := c.String("host") == "" && c.String("socket") == ""; err != nil && local && os.Geteuid() == 0 {
		return writeLocalReport(c, out, name, err)
	} else if err != nil {
		return report.Summary{}, err
	}
	hosts, missing := reportHosts(c, conn)
	return report.Write(c.Context, out, name, hosts, func(_ context.Context, q api.ReportRequest) (api.ReportPart, error) {
		return limited(c, slow, func(ctx context.Context) (api.ReportPart, error) { return conn.ReportPart(ctx, q) })
	}, missing...)
}

// reportHosts lists all hosts, including those that have lost the SAN and may still answer.
func reportHosts(c *cli.Context, conn *client.Client) (names, missing []string) {
	version, unnamed := limited(c, quick, conn.Version)
	peers, _ := limited(c, quick, conn.Peers) //nolint:errcheck // the list of hosts fails for the same reasons
	hosts, err := limited(c, quick, conn.Hosts)
	if err = cmp.Or(unnamed, err); err != nil {
		missing = []string{"the list of hosts may be incomplete: " + err.Error()}
	}
	names = slices.Concat([]string{version.Host}, collect(peers.Peers, func(p api.Peer) string { return p.Name }), collect(hosts, func(h api.Host) string { return h.Name }))
	if err != nil || len(hosts) == 0 { // no lockspace lists them
		names = append(names, peers.Known...)
	}
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(names))), func(name string) bool { return api.CheckHostName(name) != nil }), missing
}

// writeLocalReport collects the files of this host without the daemon.
func writeLocalReport(c *cli.Context, out *os.File, name string, why error) (report.Summary, error) {
	dir, err := os.MkdirTemp("", "virtlvm-")
	if err != nil {
		return report.Summary{}, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	cfg, err := config.Load(config.DefaultPath)
	if err != nil { // which may be why the daemon is down
		cfg = config.Default()
	}
	runner := run.NewExec(run.ExecOptions{OutDir: dir})
	host := diagnostics.Host{
		Runner: runner, Config: config.DefaultPath, Metadata: vgmeta.Host{Runner: runner}.Paths,
		RunDir: cfg.Paths.RunDir, Definitions: cfg.Paths.Definitions, Running: cfg.Paths.LibvirtRun,
	}
	self, _ := os.Hostname() //nolint:errcheck // Linux always has one
	fetch := func(ctx context.Context, q api.ReportRequest) (api.ReportPart, error) { return host.Part(ctx, q.File) }
	return report.Write(c.Context, out, name, []string{cmp.Or(self, "localhost")}, fetch, "the other hosts: "+why.Error())
}
