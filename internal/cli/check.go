package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/client"
)

func (p *program) checkCommand() *cli.Command {
	return spec{
		name:    "check",
		summary: "Check the configuration and health of this host",
		text: "Checks the requirements for running and migrating guests safely, and suggests a remedy for each problem. A " +
			"result is PASS, WARN, FAIL, or SKIP if the check does not apply or depends on one that failed. Exits with " +
			"status 9 if any check fails. All checks are described in /usr/share/doc/virtlvm/reference/check.md.\n\n" +
			"Requires root or membership in the virtlvm group. For root, it also works while virtlvmd is stopped.",
		example: "virtlvm check --cluster --quiet",
		flags: []cli.Flag{
			boolFlag("cluster", "Check all hosts in parallel, and print a problem that several have once"),
			boolFlag("quiet", "Show only warnings and failures"),
			boolFlag("fix", "Apply safe repairs, asking before each one"),
			yesFlag(),
		},
		run: p.check,
	}.command()
}

func (p *program) check(c *cli.Context, _ []string) error {
	fix, yes := c.Bool("fix"), c.Bool("yes")
	switch {
	case yes && !fix:
		return usageError("--yes requires --fix")
	case fix && c.Bool("cluster"):
		return usageError("--fix and --cluster are mutually exclusive; repair one host at a time with --host")
	case fix && c.Bool("json"):
		return usageError("--fix does not support --json; run `virtlvm check --json` afterwards")
	case fix && !yes && !terminal(p.in):
		return usageError("--fix requires a terminal to confirm each repair; specify --yes to apply all repairs")
	}
	reports, err := p.reports(c)
	if err != nil {
		return err
	}
	if err := show(p, c, audible(reports, c.Bool("quiet")), p.checks); err != nil {
		return err
	}
	if fix {
		return p.repair(c, reports[0])
	}
	if failed(reports) {
		return problemsFound{}
	}
	return nil
}

// reports runs the checks in the daemon, or without it if it is stopped.
func (p *program) reports(c *cli.Context) ([]api.CheckReport, error) {
	reports, err := ask(c, slow, func(d *client.Client, ctx context.Context) ([]api.CheckReport, error) {
		return d.Check(ctx, c.Bool("cluster"))
	})
	if err == nil && len(reports) == 0 {
		return nil, api.NewError(api.KindInternal, "virtlvmd returned no report; check for a mismatch with `virtlvm version`")
	}
	if api.KindOf(err) != api.KindUnreachable || c.String("host") != "" || c.Bool("cluster") || c.Bool("fix") {
		return reports, err
	}
	alone, aloneErr := checkStandalone(c.Context)
	if aloneErr != nil {
		return nil, api.Errorf(api.KindUnreachable, "%v; checking without the daemon also failed: %v", err, aloneErr)
	}
	return alone, nil
}

// checkStandalone runs `virtlvmd -check`, preferring the virtlvmd in this program's directory.
func checkStandalone(ctx context.Context) ([]api.CheckReport, error) {
	dir, err := os.MkdirTemp("", "virtlvm-")
	if err != nil {
		return nil, fmt.Errorf("cannot create a directory for the output of virtlvmd: %w", err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	dirs := append(filepath.SplitList(os.Getenv("PATH")), "/usr/sbin", "/usr/bin")
	if self, err := os.Executable(); err == nil {
		dirs = append([]string{filepath.Dir(self)}, dirs...)
	}
	res, err := run.NewExec(run.ExecOptions{Dirs: dirs, OutDir: dir}).Run(ctx, run.Cmd{Name: "virtlvmd", Args: []string{"-check"}, Timeout: slow})
	var exit *run.ExitError
	var missing *run.NotFoundError
	switch {
	case errors.As(err, &missing):
		return nil, errors.New("virtlvmd is not installed")
	case errors.As(err, &exit):
		return nil, errors.New(strings.TrimPrefix(strings.TrimSpace(exit.Stderr), "virtlvmd: "))
	case err != nil:
		return nil, err
	}
	var reports []api.CheckReport
	if err := json.Unmarshal(res.Stdout, &reports); err != nil || len(reports) == 0 {
		return nil, errors.New("virtlvmd -check printed no report; compare `virtlvm version` and `virtlvmd -version`")
	}
	return reports, nil
}

// audible omits passed and skipped checks if quiet is set.
func audible(reports []api.CheckReport, quiet bool) []api.CheckReport {
	if !quiet {
		return reports
	}
	out := make([]api.CheckReport, len(reports))
	for i, r := range reports {
		out[i] = r
		out[i].Results = []api.CheckResult{}
		for _, line := range r.Results {
			if line.State != api.CheckPass && line.State != api.CheckSkip {
				out[i].Results = append(out[i].Results, line)
			}
		}
	}
	return out
}

// failed reports whether any check has failed. An unknown state counts as a failure.
func failed(reports []api.CheckReport) bool {
	for _, r := range reports {
		for _, line := range r.Results {
			switch line.State {
			case api.CheckPass, api.CheckWarn, api.CheckSkip:
			default:
				return true
			}
		}
	}
	return false
}

// withSharedProblems moves each warning or failure that several hosts have in the same words to a report of its own, whose Host
// lists them. Those reports come last.
func withSharedProblems(reports []api.CheckReport) []api.CheckReport {
	type problem struct{ id, title, state, detail, fix string }
	problemOf := func(r api.CheckResult) problem { return problem{r.ID, r.Title, r.State, r.Detail, r.Fix} }
	hostsWith := map[problem][]string{}
	for _, report := range audible(reports, true) {
		for _, result := range report.Results {
			key := problemOf(result)
			hostsWith[key] = api.SortedSet(append(hostsWith[key], report.Host))
		}
	}

	var own, shared []api.CheckReport
	for _, report := range reports {
		remaining := api.CheckReport{Host: report.Host}
		for _, result := range report.Results {
			hosts := hostsWith[problemOf(result)]
			if len(hosts) < 2 {
				remaining.Results = append(remaining.Results, result)
			} else if hosts[0] == report.Host {
				shared = withResult(shared, strings.Join(hosts, ", "), result)
			}
		}
		own = append(own, remaining)
	}
	return append(own, shared...)
}

// withResult adds a result to the report of some hosts.
func withResult(reports []api.CheckReport, hosts string, result api.CheckResult) []api.CheckReport {
	i := slices.IndexFunc(reports, func(r api.CheckReport) bool { return r.Host == hosts })
	if i < 0 {
		return append(reports, api.CheckReport{Host: hosts, Results: []api.CheckResult{result}})
	}
	reports[i].Results = append(reports[i].Results, result)
	return reports
}

// checks prints reports, with a heading for each host if there are several.
func (p *program) checks(reports []api.CheckReport) error {
	first := true
	for _, r := range withSharedProblems(reports) {
		if len(reports) > 1 && len(r.Results) > 0 {
			if !first {
				p.printf("\n")
			}
			first = false
			p.printf("%s:\n", cell(r.Host))
		}
		for _, result := range r.Results {
			p.checkLine(result)
		}
	}
	return nil
}

// checkLine prints a result and its remedy. Redirected output has the format of virt-host-validate.
func (p *program) checkLine(r api.CheckResult) {
	detail := ""
	if r.Detail != "" {
		detail = " (" + line(r.Detail) + ")"
	}
	prefix := fmt.Sprintf("%8s: ", line(r.Group))
	text := fmt.Sprintf("Checking %-33s: %s", line(r.Title), line(r.State))
	if p.width > 0 {
		prefix, text = fmt.Sprintf("%-4s %-8s ", line(r.State), line(r.Group)), line(r.Title)
	}
	p.paragraph(prefix, text+detail)
	if r.Fix != "" {
		p.paragraph(strings.Repeat(" ", len(prefix))+"-> ", r.Fix)
	}
}
