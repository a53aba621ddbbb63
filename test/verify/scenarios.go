package main

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// listScenarios returns all that container hosts can run. The skipped tests fail without their own profiles.
func listScenarios(ctx context.Context) (names []string, _ error) {
	out, err := output(ctx, "env", "PROFILE=container", "E2E_LIST=1",
		"go", "test", "-vet=off", "-v", "-tags=e2e", "-exec=env -C ..",
		"-skip=^Test(Dlm|Hardware|Paths|Rhel|Selinux)$", "./test/e2e/scenario")
	for line := range strings.Lines(out) {
		if name, found := strings.CutPrefix(line, "scenario: "); found {
			names = append(names, strings.TrimSpace(name))
		}
	}
	return names, err
}

// platform is a kind of container host.
type platform struct {
	name      string
	variable  string // of test/e2e/run.sh
	scenarios string // a regular expression
}

func platforms() []platform {
	return []platform{
		{"trixie", "SUITE=trixie", "."},
		{"bookworm", "SUITE=bookworm", "."},
		{"modular", "MODULAR=all", "^Test(Platform|Migrate|Handoff|Shapes)/|/lost_reply"},
		{"mixed", "MODULAR=kvm-a", "^Test(Platform|Migrate)/"},
		{"releases", "BOOKWORM=kvm-a", "^TestReleases/"},
	}
}

// ownCluster matches the suites that need other hosts than the rest, or that leave theirs changed.
var ownCluster = regexp.MustCompile(`^Test(HA|Linux|BackupTimes|Loss|Many|Package|Phases|Shapes|Soak|Sweep)`)

// buildAndRun builds the packages only once for each commit.
const buildAndRun = `flock "$E2E_PACKAGES.lock" sh -c 'test -s "$E2E_PACKAGES/new.rpm" || test/e2e/new-package.sh "$E2E_PACKAGES"' &&
exec test/e2e/run.sh "$@"`

func scenarioGroups(scenarios []string, packages string) (all []group) {
	for _, p := range platforms() {
		selected := regexp.MustCompile(p.scenarios)
		byCluster := map[string][]string{}
		for _, name := range scenarios {
			if selected.MatchString(name) {
				cluster := ownCluster.FindString(name)
				byCluster[cluster] = append(byCluster[cluster], name)
			}
		}
		argv := func(tests []string) []string {
			return append([]string{"env", "PROFILE=container", p.variable, "E2E_PACKAGES=" + packages, "sh", "-c", buildAndRun, "sh"}, tests...)
		}
		for _, cluster := range slices.Sorted(maps.Keys(byCluster)) {
			all = append(all, group{name: p.name, tests: byCluster[cluster], batch: 20, argv: argv, parse: parseScenarioResult})
		}
	}
	return all
}

// parseScenarioResult reads a line such as "result: pass TestSmoke/exclusive_start".
func parseScenarioResult(line string) event {
	e := plainText(line)
	if fields := strings.Fields(line); len(fields) == 3 && fields[0] == "result:" {
		e.Action = outcome(fields[1])
		e.Test = fields[2]
	}
	return e
}
