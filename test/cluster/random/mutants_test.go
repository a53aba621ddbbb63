package random

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/cluster/suite"
)

var withMutants = flag.String("mutants", "", "break rules of the engine and see that the simulation notices; how many schedules each")

type mutant struct{ name, file, old, new string }

// mutants are rules of the engine that are taken away, one at a time. Two are not among them. That
// a migration waits for what is still ending here saves it a refusal at best. That what a guest has
// given up is not lent matters only where its end has the volume group's turn first, in a moment
// that no point of a schedule lies in.
var mutants = []mutant{
	{
		"promotes without looking for other shared holders", "activation/promote.go",
		"func (lp *LockdProtocol) convertible(ctx context.Context, vols []model.Volume, now *inventory.Observation) []model.Volume {\n",
		"if true {\nreturn vols\n}\n",
	},
	{
		"a prepare without the migration's grant passes", "migration/destination.go",
		"if !ok || carried.ID != grant.ID {", "if false && (!ok || carried.ID != grant.ID) {",
	},
	{
		"prepare does not ask whether the grant is good", "migration/destination.go",
		"if !answer.Good {\n\t\tdst.History", "if false {\n\t\tdst.History",
	},
	{
		"lends without a migration under way", "migration/source.go",
		"if !listed || g.Job.Async != running.JobOut", "if listed && g.Job.Async != running.JobOut {\nreturn &g, nil\n}\nif !listed",
	},
	{
		"incoming volumes that no prepare follows are kept", "migration/abandoned.go",
		"func (dst *Destination) checkIncoming(ctx context.Context, uuid string) {\n", "if true {\nreturn\n}\n",
	},
	{
		"a migrate hook whose daemon died leaves its hold", "lifecycle/sync.go",
		"if h.Attempt.AnsweredMillis == 0 {", "if false {",
	},
	{
		"a reader does not ask whether a writer is lent", "activation/contention.go",
		"return aq.Remote.Configured() && mode == model.ModeSH", "return false && mode == model.ModeSH",
	},
	{
		"promotes while the migration is under way", "handoff/grant.go",
		"return g.Job.Async != running.JobIn && h.Attempt.Seen", "return h.Attempt.Seen",
	},
	{
		"takes a lent volume back while the migration is under way", "handoff/grant.go",
		"return !Granted(h.Grant, g.Job) && !Halted(g.State)", "return true",
	},
	{
		"does not wait for commands of the last daemon", "executor/orphans.go",
		"func (ex *Executor) AwaitOrphans(ctx context.Context, only string) {\n", "if true {\nreturn\n}\n",
	},
	{
		"does not undo a failed start", "activation/acquire.go",
		"func (aq *Acquirer) undo(ctx context.Context, vg string, all []Acquired) {\n", "if true {\nreturn\n}\n",
	},
	{
		"a second guest on the same host may have the volume too", "hold/conflict.go",
		"func (s Set) Conflict(owner string, n model.Need, a model.Actual) error {\n", "if true {\nreturn nil\n}\n",
	},
	{
		"ends a hold though its guest runs", "lifecycle/sync.go",
		"\tcase running.Alive:\n\t\treturn guestRunning\n", "\tcase running.Alive:\n\t\treturn guestGone\n",
	},
	{
		"an old release ends the hold of a new start", "lifecycle/sync.go",
		"answered > 0 && r.releasedAt >= answered", "true || r.releasedAt >= answered",
	},
	{
		"a stale look counts", "lifecycle/tracker.go",
		"return r.lastCall > s.sequence", "return false",
	},
	{
		"a start whose verdict came too late keeps its volumes", "lifecycle/hooks.go",
		"ctx.Err() != nil; hookHasExited {", "false; hookHasExited {",
	},
	{
		"lends what is not yet promoted here", "migration/source.go",
		"if h.Phase == model.PhaseIncoming || h.Phase != model.PhaseEnding && !now.OfHold(h).Is(h.Wanted()) {",
		"if false && !now.OfHold(h).Is(h.Wanted()) {",
	},
	{
		"a reader asks only hosts that are known to live", "activation/contention.go",
		"if h.Self { // dead hosts", "if h.Self || h.State != model.HostLive { // dead hosts",
	},
	{
		"sharers are asked once", "activation/contention.go",
		"for range 2 {\n\t\tholders", "for range 1 {\n\t\tholders",
	},
	{
		"holds of an earlier boot count", "hold/journal.go",
		"if h.BootID != t.env.BootID {", "if false {",
	},
}

// claimMutants are those of VGs without lvmlockd, which TestSimClaims must notice.
var claimMutants = []mutant{
	{
		"an intent is not told to who asks", "locking/claims.go",
		"if !slices.Contains(lvs, h.Volume.LV) {", "if !slices.Contains(lvs, h.Volume.LV) || h.Claim == \"\" {",
	},
	{
		"the first of two does not wait for the other's intent to go", "locking/claim_request.go",
		"c.LV != w.Volume.ID.LV || compatible(w.Mode, c) {",
		`c.LV != w.Volume.ID.LV || compatible(w.Mode, c) || onlyIntent(c) && host > "kvm-a" {`,
	},
	{
		"a member that does not answer does not count", "locking/claim_request.go",
		"case cb.Fencing.isFenced(ctx, host):", "case true:",
	},
	{
		"a claim is made exclusive while another shares it", "locking/claim_request.go",
		"func compatible(mode model.LockMode, c api.Claim) bool {\n", "if c.Claimed == string(model.ModeSH) {\nreturn true\n}\n",
	},
	{
		"members need not be the same", "locking/claims.go",
		"case !slices.Equal(members, q.Members):", "case false:",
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
	with := m.new
	if strings.HasSuffix(m.old, "{\n") {
		with = m.old + m.new
	}
	changed[file] = strings.Replace(code, m.old, with, 1)
}

// overlayOf returns the option of go test that builds the product with some rules taken away.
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
	for _, m := range slices.Concat(mutants, claimMutants) {
		overlayOf(t, m)
	}
	for _, fault := range adminFaults {
		overlayOf(t, fault.mutants...)
	}
}

// TestMutants takes rules of the engine away and wants a simulation, or a test, to fail: one that
// cannot fail is worth nothing. It compiles each of them, so it is not part of make test;
// see make mutants.
func TestMutants(t *testing.T) {
	suite.Ordinary(t)
	if *withMutants == "" {
		t.Skip("only with -mutants")
	}
	for i, m := range slices.Concat(mutants, claimMutants) {
		sim := "-run=TestSim$"
		if i >= len(mutants) {
			sim = "-run=TestSimClaims$"
		}
		t.Run(m.name, func(t *testing.T) {
			overlay := overlayOf(t, m)
			patience, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
			defer cancel()
			run := func(args ...string) (string, error) {
				args = append([]string{"test", "-count=1", "-vet=off", "-timeout=9m", overlay}, args...)
				out, err := exec.CommandContext(patience, "go", args...).CombinedOutput()
				return string(out), err
			}
			out, err := "", error(nil)
			noticed := "--- FAIL: Test"
			if test := seldom[m.name]; test != "" {
				out, err = run("-failfast", "-run="+test, "../locking", "../../../internal/engine/...")
			} else {
				noticed = "[rapid] failed after"
				out, err = run(".", sim, "-rapid.nofailfile", "-rapid.shrinktime=1ms", "-rapid.checks="+*withMutants)
			}
			assert.Error(t, err)
			assert.Contains(t, out, noticed, "nothing notices")
			for line := range strings.Lines(out) {
				if strings.Contains(line, noticed) || strings.Contains(line, "undefined") || strings.Contains(line, "declared and not used") {
					t.Log(strings.TrimSpace(line))
				}
			}
			assert.NotContains(t, out, "[build failed]", "%s", out)
		})
	}
}
