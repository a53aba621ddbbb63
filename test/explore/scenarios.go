package main

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Flags of go test that select the scenarios of each kind of host.
const (
	// The first five fail without their own profiles, and the others are benchmarks.
	onContainers = "-skip=^Test(Dlm|Hardware|Paths|Rhel|Selinux|Speed|.*Times|Scale|LivedIn|Many)$"
	onUML        = "-run=^Test(SAN|MetadataLoss|SharedDevices|Recovery)$"
)

// listScenarios returns those that hosts with a profile can run.
func listScenarios(ctx context.Context, profile, selection string) (names []string, _ error) {
	out, err := output(ctx, "env", "PROFILE="+profile, "E2E_LIST=1",
		"go", "test", "-vet=off", "-v", "-tags=e2e", "-exec=env -C ..", selection, "./test/e2e/scenario")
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
var ownCluster = regexp.MustCompile(`^Test(HA|Linux|Files|Guides|Differential|Loss|Package|Phases|Shapes|Soak|Sweep)`)

// buildAndRun builds the packages only once in a run.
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
		all = append(all, clusterGroups(p.name, byCluster, "PROFILE=container", p.variable, "E2E_PACKAGES="+packages)...)
	}
	return all
}

// umlGroups gives each test its own hosts, because each changes their LUNs.
func umlGroups(scenarios []string, packages string) []group {
	byTest := map[string][]string{}
	for _, name := range scenarios {
		test, _, _ := strings.Cut(name, "/")
		byTest[test] = append(byTest[test], name)
	}
	return clusterGroups("uml", byTest, "PROFILE=uml", "E2E_PACKAGES="+packages)
}

// clusterGroups returns a group for each cluster. variables are those of test/e2e/run.sh.
func clusterGroups(name string, byCluster map[string][]string, variables ...string) (all []group) {
	argv := func(tests []string, _ int) []string {
		return slices.Concat([]string{"env"}, variables, []string{"sh", "-c", buildAndRun, "sh"}, tests)
	}
	for _, cluster := range slices.Sorted(maps.Keys(byCluster)) {
		all = append(all, group{name: name, tests: byCluster[cluster], batch: 10, argv: argv, parse: parseScenarioResult})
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
