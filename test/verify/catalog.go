package main

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// group is a list of tests that can share a process.
type group struct {
	name  string
	tests []string
	batch int // the most tests in one process
	argv  func(tests []string) []string
	parse func(line string) event
	// byExitStatus is set if the process is the test, and prints no result.
	byExitStatus bool
}

// event is a line of output, in the form of go test -json.
type event struct {
	Test   string
	Action outcome
	Output string
}

func plainText(line string) event { return event{Output: line + "\n"} }

func (g group) id(test string) string { return g.name + "/" + test }

// catalog lists all tests, the quick ones first. packages is where the scenarios keep the packages of this commit.
func catalog(ctx context.Context, packages string) ([]group, error) {
	all := []group{step("check", "make check"), step("web", "make test-web")}
	for _, build := range goBuilds() {
		groups, err := build.groups(ctx)
		if err != nil {
			return nil, err
		}
		all = append(all, groups...)
	}
	scenarios, err := listScenarios(ctx, "container", onContainers)
	if err != nil {
		return nil, err
	}
	sanScenarios, err := listScenarios(ctx, "uml", onUML)
	if err != nil {
		return nil, err
	}
	return slices.Concat(all, scenarioGroups(scenarios, packages), umlGroups(sanScenarios, packages), longSteps()), nil
}

func longSteps() []group {
	steps := []group{
		byCommandType("calls", "TestFailedCalls", "-calls.match=."),
		byCommandType("powercuts", "TestPowerCuts", "-cuts.variants=3"),
		step("systemd", "test/systemd/run.sh"),
		step("packages", "make build && test/packages/run.sh build go"),
		// 0.4.0 is refused as a peer, but what it has stored must open.
		step("refused-release", "E2E_OLD=e7d4ad82 PROFILE=container test/e2e/run.sh TestPackage/two_versions TestPackage/upgrade_running "+
			"TestPackage/upgrade_commands TestPackage/upgrade_saved TestPackage/upgrade_guests"),
	}
	for target := range strings.FieldsSeq("sim mutants fuzz") {
		steps = append(steps, step(target, "make "+target))
	}
	const sequences, perStep = 1000, 100
	for _, target := range []string{"admin", "hostile"} {
		for seed := 1; seed <= sequences; seed += perStep {
			steps = append(steps, step(fmt.Sprintf("%s/%d", target, seed), fmt.Sprintf("make %s SEED=%d SEQUENCES=%d", target, seed, perStep)))
		}
	}
	return steps
}

// step makes a shell script one test.
func step(name, script string) group {
	return group{
		name: "step", tests: []string{name}, batch: 1, parse: plainText, byExitStatus: true,
		argv: func([]string) []string { return []string{"sh", "-c", script} },
	}
}

func selectTests(all []group, only *regexp.Regexp) (selected []group, _ error) {
	for _, g := range all {
		g.tests = slices.DeleteFunc(slices.Clone(g.tests), func(test string) bool { return !only.MatchString(g.id(test)) })
		if len(g.tests) > 0 {
			selected = append(selected, g)
		}
	}
	if len(selected) == 0 {
		return nil, fmt.Errorf("no test matches %q; see 'make verify-list'", only)
	}
	return selected, nil
}
