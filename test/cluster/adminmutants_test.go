package cluster

import (
	"os/exec"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// adminFault is a fault that the random administrator must find when its fixes are taken out.
type adminFault struct {
	name string
	// violation is a regular expression for the expected report.
	violation string
	// mutants are applied together. Their files are relative to internal/engine, as in "../kinds/snapshot/delete.go".
	mutants []mutant
}

var adminFaults = []adminFault{}

// TestAdminMutants builds the product once for each fault, so only make mutants runs it.
func TestAdminMutants(t *testing.T) {
	if *withMutants == "" {
		t.Skip("only with -mutants")
	}
	for _, fault := range adminFaults {
		t.Run(fault.name, func(t *testing.T) {
			out, _ := exec.CommandContext(t.Context(), "go", "test", "-count=1", "-vet=off", "-timeout=30m", "-failfast", overlayOf(t, fault.mutants...),
				"-run=^TestAdministrator$", ".", "-admin.sequences=1000").CombinedOutput()
			found := regexp.MustCompile(`(?s)FAIL: TestAdministrator/(seed=\d+).*(replay: [^\n]*).*violation: ([^\n]*)`).FindSubmatch(out)
			require.NotNil(t, found, "nothing notices: %s", out)
			t.Logf("%s: %s\n%s", found[1], found[3], found[2])
			require.Regexp(t, fault.violation, string(found[3]))
		})
	}
}
