package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const passAll = `for test; do echo "result: pass $test"; done`

// fixture has the tests a, b and c, which a script runs.
type fixture struct {
	*testing.T
	dir     string
	batches []string
	out     strings.Builder
}

func newFixture(t *testing.T) *fixture { return &fixture{T: t, dir: t.TempDir()} }

// start stands for a new process.
func (f *fixture) start(script string) *runner {
	known, err := loadResults(filepath.Join(f.dir, "results"))
	require.NoError(f, err)
	f.out.Reset()
	g := group{name: "g", tests: []string{"a", "b", "c"}, batch: 3, parse: parseScenarioResult}
	g.argv = func(tests []string, _ int) []string {
		f.batches = append(f.batches, strings.Join(tests, ""))
		return append([]string{"sh", "-c", script, "sh"}, tests...)
	}
	return &runner{groups: []group{g}, results: known, commit: "1", dir: f.dir, out: &f.out}
}

// runEach runs a batch of each group, whatever the time.
func (r *runner) runEach(t *testing.T) {
	r.deadline = time.Now().Add(24 * time.Hour)
	for _, g := range r.groups {
		require.NoError(t, r.runBatch(t.Context(), g, g.tests))
	}
}

func (r *runner) testsWith(o outcome) string {
	g := r.groups[0]
	differs := func(test string) bool { return r.results.latest[g.id(test)].Outcome != o }
	return strings.Join(slices.DeleteFunc(slices.Clone(g.tests), differs), "")
}

func TestResumesAfterAnInterruption(t *testing.T) {
	f := newFixture(t)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	r := f.start(`trap 'echo result: fail b; exit 1' TERM; echo result: pass a; while :; do sleep 0.1; done`)
	r.out = &lineWriter{handle: func(line string) error {
		if strings.HasPrefix(line, "pass") {
			interrupt()
		}
		return nil
	}}
	require.NoError(t, r.explore(ctx, 24*time.Hour))

	f.start("").list()
	assert.Regexp(t, "^pass +g/a .*\nnot run g/b\nnot run g/c\n$", f.out.String())
}

func TestLeastRecentlyRunComesFirst(t *testing.T) {
	f := newFixture(t)
	for range 4 {
		require.NoError(t, f.start(passAll).explore(t.Context(), 0))
		assert.Contains(t, f.out.String(), "1 passed", "a test finishes although the time is up, and no other counts")
	}
	assert.Equal(t, []string{"abc", "bca", "cab", "abc"}, f.batches)

	r := f.start("")
	r.groups = append(r.groups, step("new", "true"))
	_, tests := r.nextBatch()
	assert.Equal(t, []string{"new"}, tests)
}

func TestEachBatchHasANewSeed(t *testing.T) {
	r := newFixture(t).start("")
	r.groups = []group{step("one", "echo $SEED"), step("other", "echo $SEED")}
	r.runEach(t)
	assert.NotEqual(t, r.ran[0].Seed, r.ran[1].Seed)
	log, err := os.ReadFile(r.ran[0].Log)
	require.NoError(t, err)
	assert.Equal(t, fmt.Sprintln(r.ran[0].Seed), string(log))
}

func TestAPassDoesNotHideAFailure(t *testing.T) {
	f := newFixture(t)
	r := f.start(`[ -e ` + f.dir + `/tried ] || { touch ` + f.dir + `/tried; exit 1; }; ` + passAll)
	r.runEach(t)
	r.runEach(t)
	require.ErrorIs(t, r.summarize(), errFailed)
	assert.Contains(t, f.out.String(), "3 passed, 0 skipped, 3 failed")
}

func TestQuotedResultCountsOnce(t *testing.T) {
	f := newFixture(t)
	r := f.start(`echo result: fail a; echo result: pass b; echo result: pass c; echo result: fail a; exit 1`)
	r.runEach(t)
	require.ErrorIs(t, r.summarize(), errFailed)
	assert.Contains(t, f.out.String(), "2 passed, 0 skipped, 1 failed")
}

func TestNoFailureGoesUnrecorded(t *testing.T) {
	for name, c := range map[string]struct{ script, failed string }{
		"no build":         {"exit 1", "abc"},
		"no output":        {"true", "abc"},
		"a crash":          {"echo result: pass a; kill -9 $$", "bc"},
		"a panic":          {"echo result: fail a; exit 2", "a"},
		"a failed cleanup": {passAll + "; exit 1", "abc"},
	} {
		r := newFixture(t).start(c.script)
		r.runEach(t)
		assert.Equal(t, c.failed, r.testsWith(fail), name)
	}
}

func TestDamagedAndNewerResults(t *testing.T) {
	f := newFixture(t)
	path := filepath.Join(f.dir, "results")
	require.NoError(t, os.WriteFile(path, []byte(`{"version":1,"te`), 0o600))
	f.start(passAll).runEach(t)
	assert.Equal(t, "abc", f.start("").testsWith(pass))

	require.NoError(t, os.WriteFile(path, []byte(`{"version":2}`), 0o600))
	_, err := loadResults(path)
	require.ErrorContains(t, err, "unknown version 2")
}

func TestStepsIgnoreVariablesThatShortenTests(t *testing.T) {
	t.Setenv("E2E_RUN", "x")
	t.Setenv("POINTS", "x")
	r := newFixture(t).start("")
	r.groups = []group{step("clean", `test -z "$E2E_RUN$POINTS"`), step("broken", "false")}
	r.runEach(t)
	assert.Equal(t, pass, r.results.latest["step/clean"].Outcome)
	assert.Equal(t, fail, r.results.latest["step/broken"].Outcome)
}

func TestFindsAndRunsGoTests(t *testing.T) {
	r := newFixture(t).start("")
	module := t.TempDir()
	source := "package m\nimport \"testing\"\n" +
		"func TestMain(m *testing.M) { m.Run() }\n" +
		"func TestGood(*testing.T) {}\n" +
		"func TestBad(t *testing.T) { t.Fatal(\"the reason\") }\n" +
		"func FuzzSkipped(f *testing.F) { f.Skip() }\n"
	require.NoError(t, os.WriteFile(module+"/go.mod", []byte("module m\n"), 0o600))
	require.NoError(t, os.WriteFile(module+"/m_test.go", []byte(source), 0o600))
	var err error
	r.groups, err = goBuild{name: "go", module: module, pattern: "."}.groups(t.Context())
	require.NoError(t, err)
	r.runEach(t)
	for o, test := range map[outcome]string{pass: "TestGood", fail: "TestBad", skip: "FuzzSkipped"} {
		assert.Equal(t, test, r.testsWith(o))
	}
	log, err := os.ReadFile(r.results.latest["go/m/TestBad"].Log)
	require.NoError(t, err)
	assert.Contains(t, string(log), "the reason\n")
}

func TestCommandTypesHaveTheirOwnResults(t *testing.T) {
	g := byCommandType("calls", "TestFailedCalls", "-calls.match=.")
	assert.Contains(t, g.tests, "guest.start")
	assert.Contains(t, g.argv([]string{"guest.start", "guest.stop"}, 1), "-run=^TestFailedCalls$/^(guest.start|guest.stop)$")
	assert.Equal(t, event{Test: "guest.start", Action: fail}, g.parse(`{"Action":"fail","Test":"TestFailedCalls/guest.start"}`))
}

func TestSelectsScenarios(t *testing.T) {
	all := scenarioGroups([]string{"TestSmoke/a", "TestHADrain/b", "TestNew/c", "TestHASite/d"}, "")
	groups := selectTests(all, regexp.MustCompile("^bookworm/"))
	require.Len(t, groups, 2)
	assert.Equal(t, []string{"TestSmoke/a", "TestNew/c"}, groups[0].tests)
	assert.Equal(t, []string{"TestHADrain/b", "TestHASite/d"}, groups[1].tests)
	assert.Empty(t, selectTests(all, regexp.MustCompile("absent")))
}

func TestEachSANTestHasItsOwnHosts(t *testing.T) {
	groups := umlGroups([]string{"TestSAN/a", "TestMetadataLoss/b", "TestSAN/c"}, "")
	require.Len(t, groups, 2)
	assert.Equal(t, []string{"TestSAN/a", "TestSAN/c"}, groups[1].tests)
	assert.Contains(t, groups[1].argv(groups[1].tests, 1), "PROFILE=uml")
}
