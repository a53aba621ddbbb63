package main

import (
	"context"
	"regexp"
	"slices"
)

// group is a list of tests that can share a process.
type group struct {
	name  string
	tests []string
	batch int // the most tests in one process
	argv  func(tests []string, seed int) []string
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

// catalog lists the tests. packages is where the scenarios keep the packages of this run.
func catalog(ctx context.Context, packages string) ([]group, error) {
	var all []group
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
	return []group{
		byCommandType("calls", "TestFailedCalls", "-calls.match=."),
		byCommandType("powercuts", "TestPowerCuts", "-cuts.variants=3"),
		step("sim", "make sim SCHEDULES=250 SIMFLAGS=-rapid.seed=$SEED"),
		step("admin", "make admin SEQUENCES=100"),
		step("hostile", "make hostile SEQUENCES=100"),
		step("remedies", "make remedies SEQUENCES=100"),
		step("disks", "go test -vet=off -count=1 ./test/cluster/random -run TestDiskProperty -disk.seed $SEED -disk.runs 20 -disk.steps 100"),
		step("scale", "make scale"),
		step("mutants", "make mutants"),
		step("fuzz", "make fuzz FUZZTIME=20s"),
	}
}

// step makes a shell script one test. Its seed is $SEED.
func step(name, script string) group {
	return group{
		name: "step", tests: []string{name}, batch: 1, parse: plainText, byExitStatus: true,
		argv: func([]string, int) []string { return []string{"sh", "-c", script} },
	}
}

func selectTests(all []group, only *regexp.Regexp) (selected []group) {
	for _, g := range all {
		g.tests = slices.DeleteFunc(slices.Clone(g.tests), func(test string) bool { return !only.MatchString(g.id(test)) })
		if len(g.tests) > 0 {
			selected = append(selected, g)
		}
	}
	return selected
}
