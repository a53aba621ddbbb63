package random

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/test/cluster/suite"
)

var locksNoGuest = mutant{
	"locks no guest beside a silent host", "../cluster/silence/guest.go",
	"if err != nil || len(missing) == 0 {", "if ON || err != nil || len(missing) == 0 {",
}

// silentFaults are those that a silent day must find.
var silentFaults = []adminFault{
	{"unlocked-guest", "removed while its guest ran on the silent host", []mutant{locksNoGuest}},
	{"ignored-profile", "a guest of the silent host has lost its disk", []mutant{
		{"ignores the volumes in a profile", "../cluster/silence/volumes.go", "if len(users) > 0 {", "if !ON && len(users) > 0 {"},
	}},
}

// TestSilentMutants needs a build of its own, so only make mutants runs it.
func TestSilentMutants(t *testing.T) {
	suite.Ordinary(t)
	if *withMutants == "" {
		t.Skip("only with -mutants")
	}
	for _, fault := range silentFaults {
		t.Run(fault.name, func(t *testing.T) {
			out, _ := testWith(t, fault.mutants, "-timeout=30m", "-run=^TestHostileDay$/^silent", ".", "-admin.sequences=200")
			found := regexp.MustCompile(`(?s)FAIL: TestHostileDay/silent,(seed=\d+).*violation: ([^\n]*)`).FindStringSubmatch(out)
			require.NotNil(t, found, "nothing notices: %s", out)
			t.Logf("%s: %s", found[1], found[2])
			require.Regexp(t, fault.violation, found[2])
		})
	}
}
