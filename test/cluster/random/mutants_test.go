package random

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/cluster/suite"
)

var withMutants = flag.String("mutants", "", "break rules of the engine and see that the simulation notices; how many schedules each")

// mutant replaces a text in a file below internal/engine, or inserts a new one if the old one is a line that opens a block.
// In the new text, ON is true only while the mutant is selected. One build can thus contain all of them.
type mutant struct{ name, file, old, new string }

// mutants are rules of the engine that are taken away, one at a time. Two are not among them. That
// a migration waits for what is still ending here saves it a refusal at best. That what a guest has
// given up is not lent matters only where its end has the volume group's turn first, in a moment
// that no point of a schedule lies in.
var mutants = []mutant{
	{
		"promotes without looking for other shared holders", "activation/promote.go",
		"func (lp *LockdProtocol) convertible(ctx context.Context, vols []model.Volume, now *inventory.Observation) []model.Volume {\n",
		"if ON {\nreturn vols\n}\n",
	},
	{
		"a prepare without the migration's grant passes", "migration/destination.go",
		"if !ok || carried.ID != grant.ID {", "if !ON && (!ok || carried.ID != grant.ID) {",
	},
	{
		"prepare does not ask whether the grant is good", "migration/destination.go",
		"if !answer.Good {\n\t\tdst.History", "if !ON && !answer.Good {\n\t\tdst.History",
	},
	{
		"lends without a migration under way", "migration/source.go",
		"if !listed || !isMigratingLive",
		"if ON && listed && g.Job.Async != running.JobOut {\nreturn &g, nil\n}\nif !listed || !isMigratingLive",
	},
	{
		"incoming volumes that no prepare follows are kept", "migration/abandoned.go",
		"func (dst *Destination) checkIncoming(ctx context.Context, uuid string) {\n", "if ON {\nreturn\n}\n",
	},
	{
		"a migrate hook whose daemon died leaves its hold", "lifecycle/sync.go",
		"if h.Attempt.AnsweredMillis == 0 {", "if !ON && h.Attempt.AnsweredMillis == 0 {",
	},
	{
		"a reader does not ask whether a writer is lent", "activation/contention.go",
		"return aq.Remote.Configured() && mode == model.ModeSH", "return !ON && aq.Remote.Configured() && mode == model.ModeSH",
	},
	{
		"promotes while the migration is under way", "handoff/grant.go",
		"return g.Job.Async != running.JobIn && h.Attempt.Seen", "return (ON || g.Job.Async != running.JobIn) && h.Attempt.Seen",
	},
	{
		"takes a lent volume back while the migration is under way", "handoff/grant.go",
		"return !Granted(h.Grant, g.Job) && !Halted(g.State)", "return ON || !Granted(h.Grant, g.Job) && !Halted(g.State)",
	},
	{
		"does not wait for commands of the last daemon", "executor/orphans.go",
		"func (ex *Executor) AwaitOrphans(ctx context.Context, only string) {\n", "if ON {\nreturn\n}\n",
	},
	{
		"does not undo a failed start", "activation/acquire.go",
		"func (aq *Acquirer) undo(ctx context.Context, vg string, all []Acquired) {\n", "if ON {\nreturn\n}\n",
	},
	{
		"a second guest on the same host may have the volume too", "hold/conflict.go",
		"func (s Set) Conflict(owner string, n model.Need, a model.Actual) error {\n", "if ON {\nreturn nil\n}\n",
	},
	{
		"ends a hold though its guest runs", "lifecycle/sync.go",
		"\tcase running.Alive:\n\t\treturn guestRunning\n", "\tcase running.Alive:\nif ON {\nreturn guestGone\n}\nreturn guestRunning\n",
	},
	{
		"an old release ends the hold of a new start", "lifecycle/sync.go",
		"answered > 0 && r.releasedAt >= answered", "ON || answered > 0 && r.releasedAt >= answered",
	},
	{
		"a stale look counts", "lifecycle/tracker.go",
		"return r.lastCall > s.sequence", "return !ON && r.lastCall > s.sequence",
	},
	{
		"a start whose verdict came too late keeps its volumes", "lifecycle/hooks.go",
		"ctx.Err() != nil; hookHasExited {", "ctx.Err() != nil; !ON && hookHasExited {",
	},
	{
		"lends what is not yet promoted here", "migration/source.go",
		"if h.Phase == model.PhaseIncoming || h.Phase != model.PhaseEnding && !now.OfHold(h).Is(h.Wanted()) {",
		"if !ON && (h.Phase == model.PhaseIncoming || h.Phase != model.PhaseEnding && !now.OfHold(h).Is(h.Wanted())) {",
	},
	{
		"a reader asks only hosts that are known to live", "activation/contention.go",
		"if h.Self { // dead hosts", "if h.Self || ON && h.State != model.HostLive { // dead hosts",
	},
	{
		"sharers are asked once", "activation/contention.go",
		"for range 2 {\n\t\tholders", "for round := range 2 {\nif ON && round > 0 {\nbreak\n}\nholders",
	},
	{
		"holds of an earlier boot count", "hold/journal.go",
		"if h.BootID != t.env.BootID {", "if !ON && h.BootID != t.env.BootID {",
	},
}

// claimMutants are those of VGs without lvmlockd, which TestSimClaims must notice.
var claimMutants = []mutant{
	{
		"an intent is not told to who asks", "locking/claims.go",
		"if !slices.Contains(lvs, h.Volume.LV) {", "if !slices.Contains(lvs, h.Volume.LV) || ON && h.Claim == \"\" {",
	},
	{
		"the first of two does not wait for the other's intent to go", "locking/claim_request.go",
		"c.LV != w.Volume.ID.LV || compatible(w.Mode, c) {",
		`c.LV != w.Volume.ID.LV || compatible(w.Mode, c) || ON && onlyIntent(c) && host > "kvm-a" {`,
	},
	{
		"a member that does not answer does not count", "locking/claim_request.go",
		"case cb.Fencing.isFenced(ctx, host):", "case ON || cb.Fencing.isFenced(ctx, host):",
	},
	{
		"a claim is made exclusive while another shares it", "locking/claim_request.go",
		"func compatible(mode model.LockMode, c api.Claim) bool {\n", "if ON && c.Claimed == string(model.ModeSH) {\nreturn true\n}\n",
	},
	{
		"members need not be the same", "locking/claims.go",
		"case !slices.Equal(members, q.Members):", "case !ON && !slices.Equal(members, q.Members):",
	},
}

// seldom are tests that notice mutants for which 200 schedules are too few.
var seldom = map[string]string{
	"members need not be the same":                          "TestClaimsNeedTheSameMembers$",
	"lends without a migration under way":                   "TestLendRefusesWithoutAMigration$",
	"promotes while the migration is under way":             "TestMigrationOver$",
	"does not wait for commands of the last daemon":         "TestSafetyLeftoverWithoutPid$",
	"a migrate hook whose daemon died leaves its hold":      "TestUnansweredMigrateHookLosesItsHold$",
	"does not undo a failed start":                          "TestRetainedSurvivesAFailedStart$",
	"holds of an earlier boot count":                        "TestRebootDropsTheHolds$",
	"a stale look counts":                                   "TestSnapshotBeforeHookCallIsIgnored$",
	"a start whose verdict came too late keeps its volumes": "TestHookGoneBeforeTheVerdict$",
	"lends what is not yet promoted here":                   "TestIncomingVolumeIsNotShareable$",
	"a reader asks only hosts that are known to live":       "TestReaderDuringAMigration$",
	"sharers are asked once":                                "TestMigratingWriterIsFound$",
}

// seldomPackages contain those tests.
var seldomPackages = []string{
	"../locking", "virtlvm/internal/engine/activation", "virtlvm/internal/engine/handoff", "virtlvm/internal/engine/lifecycle",
	"virtlvm/internal/engine/migration",
}

// apply takes the rule out of its file. changed has the code of the files that were changed so far.
func (m mutant) apply(t *testing.T, changed map[string]string) {
	t.Helper()
	file, err := filepath.Abs(filepath.Join("../../../internal/engine", m.file))
	require.NoError(t, err)
	code := changed[file]
	if code == "" {
		whole, err := os.ReadFile(file)
		require.NoError(t, err)
		code = string(whole)
	}
	require.Equal(t, 1, strings.Count(code, m.old), "%s: %q", m.file, m.old)
	require.Contains(t, m.new, "ON", m.name)
	with := strings.ReplaceAll(m.new, "ON", fmt.Sprintf("isMutant(%q)", m.name))
	if strings.HasSuffix(m.old, "{\n") {
		with = m.old + with
	}
	changed[file] = strings.Replace(code, m.old, with, 1)

	dir := filepath.Dir(file)
	changed[filepath.Join(dir, "mutant_switch.go")] = fmt.Sprintf(switchSource, filepath.Base(dir))
}

// switchSource is added to each package that has a mutant.
const switchSource = `package %s

import (
	"os"
	"slices"
	"strings"
)

var selectedMutants = strings.Split(os.Getenv("VIRTLVM_MUTANTS"), "\n")

func isMutant(name string) bool { return slices.Contains(selectedMutants, name) }
`

func allMutants() []mutant {
	all := slices.Concat(mutants, claimMutants)
	for _, fault := range slices.Concat(adminFaults, silentFaults) {
		all = append(all, fault.mutants...)
	}
	return all
}

// testWith runs go test on the product with some of its mutants selected, and returns the output.
func testWith(t *testing.T, selected []mutant, args ...string) (string, error) {
	t.Helper()
	var names []string
	for _, m := range selected {
		names = append(names, m.name)
	}
	args = append([]string{"test", "-count=1", "-vet=off", "-failfast", overlayOf(t, allMutants()...)}, args...)
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Env = append(os.Environ(), "VIRTLVM_MUTANTS="+strings.Join(names, "\n"))
	out, err := cmd.CombinedOutput()
	require.NotContains(t, string(out), "[build failed]")
	return string(out), err
}

// overlayOf returns the option of go test that builds the product with some mutants.
func overlayOf(t *testing.T, all ...mutant) string {
	t.Helper()
	dir, changed := t.TempDir(), map[string]string{}
	for _, m := range all {
		m.apply(t, changed)
	}
	replace := map[string]string{}
	for file, code := range changed {
		replace[file] = filepath.Join(dir, fmt.Sprint(len(replace), ".go"))
		require.NoError(t, os.WriteFile(replace[file], []byte(code), 0o600))
	}
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": replace})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "overlay.json"), overlay, 0o600))
	return "-overlay=" + filepath.Join(dir, "overlay.json")
}

// The rules that make mutants takes away are where it looks for them.
func TestMutantsAreFound(t *testing.T) {
	suite.Ordinary(t)
	overlayOf(t, allMutants()...)
}

// TestMutants takes rules of the engine away and wants a simulation, or a test, to fail: one that
// cannot fail is worth nothing. It needs a build of its own, so it is not part of make test;
// see make mutants.
func TestMutants(t *testing.T) {
	suite.Ordinary(t)
	if *withMutants == "" {
		t.Skip("only with -mutants")
	}
	// search returns the arguments of go test that must fail with a mutant, and the line that then appears.
	search := func(m mutant) (args []string, noticed string) {
		if test := seldom[m.name]; test != "" {
			return append([]string{"-run=" + test}, seldomPackages...), "--- FAIL: Test"
		}
		sim := "-run=TestSim$"
		if slices.Contains(claimMutants, m) {
			sim = "-run=TestSimClaims$"
		}
		return []string{".", sim, "-rapid.nofailfile", "-rapid.shrinktime=1ms", "-rapid.checks=" + *withMutants}, "[rapid] failed after"
	}
	t.Run("none", func(t *testing.T) {
		tests := strings.Join(slices.Collect(maps.Values(seldom)), "|")
		out, err := testWith(t, nil, append([]string{"-run=" + tests}, seldomPackages...)...)
		require.NoError(t, err, "a mutant has an effect without being selected: %s", out)
	})
	for _, m := range slices.Concat(mutants, claimMutants) {
		t.Run(m.name, func(t *testing.T) {
			args, noticed := search(m)
			out, err := testWith(t, []mutant{m}, append([]string{"-timeout=9m"}, args...)...)
			assert.Error(t, err)
			assert.Contains(t, out, noticed, "nothing notices")
			for line := range strings.Lines(out) {
				if strings.Contains(line, noticed) {
					t.Log(strings.TrimSpace(line))
				}
			}
		})
	}
}
