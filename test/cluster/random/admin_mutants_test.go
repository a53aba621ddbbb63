package random

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/test/cluster/suite"
)

// adminFault is a fault that the random administrator must find when its fixes are taken out.
type adminFault struct {
	name string
	// violation is a regular expression for the expected report.
	violation string
	// mutants are applied together. Their files are relative to internal/engine, as in "../command/snapshot/delete.go".
	mutants []mutant
}

var adminFaults = []adminFault{
	{"stale-delete-commit", "differs from its model|older data|cannot start|lost a disk", []mutant{
		{
			"trusts the local definition", "../cluster/lookup/lookup.go", "case len(local) > 0 && local[0].Running():",
			"case len(local) > 0 && (local[0].Running() || ON && !l.isRegistered(local[0].UUID)):",
		},
		{
			"ignores the tags of a pivot", "../command/snapshot/follow.go", "if found && !volume.HasTag(model.TagSuperseded) {",
			"if found && (ON || !volume.HasTag(model.TagSuperseded)) {",
		},
		{
			"commits into a newer base", "../command/snapshot/delete_check.go", "case baseMayBeNewer(top, below, switching):",
			"case !ON && baseMayBeNewer(top, below, switching):",
		},
	}},
	{"revert-delete-data-disk", "vanished unasked", []mutant{
		{"removes a data volume", "../command/snapshot/garbage.go", "case isLowestLayer:", "case isLowestLayer && !ON:"},
		{"removes any layer", "../command/snapshot/garbage.go", "case !isSnapshotOverlay:", "case !isSnapshotOverlay && !ON:"},
	}},
	{"snapshot-no", "differs from its model|snapshot attribute|replaced a disk with snapshot='no'", []mutant{
		{"ignores snapshot='no'", "../libvirt/domain/disk.go", `x.get("@snapshot") == "no"`, `!ON && x.get("@snapshot") == "no"`},
	}},
	{"backup-stale-definition", "silently omitted a disk", []mutant{
		{
			"backs up where it is submitted", "../command/backup/create/create.go", "return k.Lookup().Place(ctx, a.Guest)",
			"if ON {\nreturn \"\", nil\n}\nreturn k.Lookup().Place(ctx, a.Guest)",
		},
		{
			"accepts an outdated definition", "../command/backup/create/create.go", "g.CheckCurrent(), g.CheckNotSavedElsewhere()",
			"map[bool]error{false: g.CheckCurrent()}[ON], g.CheckNotSavedElsewhere()",
		},
		{
			"does not name the differences", "../command/backup/create/create.go", "api.WarnAll(ctx, api.WarnNotChecked, g.Caveats())",
			"if !ON {\napi.WarnAll(ctx, api.WarnNotChecked, g.Caveats())\n}",
		},
	}},
}

// TestAdminMutants needs a build of its own, so only make mutants runs it.
func TestAdminMutants(t *testing.T) {
	suite.Ordinary(t)
	if *withMutants == "" {
		t.Skip("only with -mutants")
	}
	for _, fault := range adminFaults {
		t.Run(fault.name, func(t *testing.T) {
			// A mutant can also make a plan wrong, but it must be found by the harm that it does.
			out, _ := testWith(t, fault.mutants, "-timeout=30m", "-run=^TestAdministrator$", ".", "-admin.sequences=1000", "-admin.plans=false")
			found := regexp.MustCompile(`(?s)FAIL: TestAdministrator/(seed=\d+).*(replay: [^\n]*).*violation: ([^\n]*)`).FindStringSubmatch(out)
			require.NotNil(t, found, "nothing notices: %s", out)
			t.Logf("%s: %s\n%s", found[1], found[3], found[2])
			require.Regexp(t, fault.violation, found[3])
		})
	}
}
