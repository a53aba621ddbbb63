package main

import (
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/command/all"
	"virtlvm/internal/command/shared/deps"
)

// byCommandType makes a group of a test in test/cluster/random that has a subtest for each command type. Such a test takes
// hours as a whole, which an interruption would lose.
func byCommandType(name, test, option string) group {
	kinds := slices.Sorted(maps.Keys(all.All(deps.Deps{})))
	return group{
		name: name, tests: kinds, batch: 3,
		argv: func(selected []string, _ int) []string {
			selection := "-run=^" + test + "$/^(" + strings.Join(selected, "|") + ")$"
			return []string{"go", "test", "-json", "-vet=off", "-count=1", "-timeout=3h", selection, "./test/cluster/random", option}
		},
		parse: func(line string) event {
			e := parseGoEvent(line)
			e.Test = strings.TrimPrefix(e.Test, test+"/")
			return e
		},
	}
}
