package main

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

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
func (f *fixture) start(script string, commits ...string) *runner {
	known, err := loadResults(filepath.Join(f.dir, "results"), commits)
	require.NoError(f, err)
	f.out.Reset()
	g := group{name: "g", tests: []string{"a", "b", "c"}, batch: 3, parse: parseScenarioResult}
	g.argv = func(tests []string) []string {
		f.batches = append(f.batches, strings.Join(tests, ""))
		return append([]string{"sh", "-c", script, "sh"}, tests...)
	}
	return &runner{groups: []group{g}, results: known, commit: commits[0], dir: f.dir, checkTree: func() error { return nil }, out: &f.out}
}

func TestResumesAfterAnInterruption(t *testing.T) {
	f := newFixture(t)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	r := f.start(`trap 'echo result: fail b; exit 1' TERM; echo result: pass a; while :; do sleep 0.1; done`, "1")
	r.out = &lineWriter{handle: func(line string) error {
		if strings.HasPrefix(line, "pass") {
			interrupt()
		}
		return nil
	}}
	require.ErrorIs(t, r.runPending(ctx), errInterrupted)

	r = f.start(passAll, "1")
	r.list(fail, notRun)
	assert.Equal(t, "not run g/b\nnot run g/c\n", f.out.String())
	assert.False(t, r.summarize())
	require.NoError(t, r.runPending(t.Context()))
	assert.Equal(t, []string{"abc", "bc"}, f.batches)
	assert.True(t, r.summarize())
}

func TestRerunsFailuresAlone(t *testing.T) {
	f := newFixture(t)
	require.NoError(t, f.start("echo result: fail a; echo result: pass b; echo result: fail c; exit 1", "1").runPending(t.Context()))
	r := f.start(passAll, "1")
	require.NoError(t, r.runPending(t.Context()))
	assert.False(t, r.summarize())
	require.NoError(t, r.runFailed(t.Context()))
	assert.Equal(t, []string{"abc", "a", "c"}, f.batches)
	assert.True(t, r.summarize())
	f.start("", "1").list()
	assert.Regexp(t, "^flaky +g/a .*\nflaky +g/c .*\n$", f.out.String())
}

func TestNoFailureGoesUnrecorded(t *testing.T) {
	for name, c := range map[string]struct{ script, failed string }{
		"no build":         {"exit 1", "abc"},
		"no output":        {"true", "abc"},
		"a crash":          {"echo result: pass a; kill -9 $$", "bc"},
		"a panic":          {"if [ $1 = a ]; then echo result: fail a; exit 2; fi; " + passAll, "a"},
		"a failed cleanup": {passAll + "; exit 1", "abc"},
	} {
		r := newFixture(t).start(c.script, "1")
		require.NoError(t, r.runPending(t.Context()), name)
		assert.Equal(t, c.failed, strings.Join(r.testsWith(r.groups[0], fail), ""), name)
		assert.Empty(t, r.testsWith(r.groups[0], notRun), name)
	}
}

func TestResultsBelongToTheirCommit(t *testing.T) {
	f := newFixture(t)
	require.NoError(t, f.start("false", "3").runPending(t.Context()))
	require.NoError(t, f.start(passAll, "1").runPending(t.Context()))
	assert.False(t, f.start("", "2").summarize())
	assert.False(t, f.start("", "3", "2", "1").summarize(), "the newer commit decides")
	assert.True(t, f.start("", "2", "1").summarize())
	assert.Contains(t, f.out.String(), "3 passed (3 on earlier commits)")
}

func TestDamagedAndNewerResults(t *testing.T) {
	f := newFixture(t)
	path := filepath.Join(f.dir, "results")
	require.NoError(t, os.WriteFile(path, []byte(`{"version":1,"te`), 0o600))
	require.NoError(t, f.start(passAll, "1").runPending(t.Context()))
	assert.True(t, f.start("", "1").summarize())

	require.NoError(t, os.WriteFile(path, []byte(`{"version":2}`), 0o600))
	_, err := loadResults(path, nil)
	require.ErrorContains(t, err, "unknown version 2")
}

func TestStepsIgnoreVariablesThatShortenTests(t *testing.T) {
	t.Setenv("E2E_RUN", "x")
	t.Setenv("POINTS", "x")
	r := newFixture(t).start("", "1")
	r.groups = []group{step("clean", `test -z "$E2E_RUN$POINTS"`), step("broken", "false")}
	require.NoError(t, r.runPending(t.Context()))
	assert.Equal(t, pass, r.results.latest["step/clean"].Outcome)
	assert.Equal(t, fail, r.results.latest["step/broken"].Outcome)
}

func TestFindsAndRunsGoTests(t *testing.T) {
	r := newFixture(t).start("", "1")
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
	require.NoError(t, r.runPending(t.Context()))
	for o, test := range map[outcome]string{pass: "TestGood", fail: "TestBad", skip: "FuzzSkipped"} {
		assert.Equal(t, []string{test}, r.testsWith(r.groups[0], o))
	}
	log, err := os.ReadFile(r.results.latest["go/m/TestBad"].Log)
	require.NoError(t, err)
	assert.Contains(t, string(log), "the reason\n")
}

func TestCommandTypesHaveTheirOwnResults(t *testing.T) {
	g := byCommandType("calls", "TestFailedCalls", "-calls.match=.")
	assert.Contains(t, g.tests, "guest.start")
	assert.Contains(t, g.argv([]string{"guest.start", "guest.stop"}), "-run=^TestFailedCalls$/^(guest.start|guest.stop)$")
	assert.Equal(t, event{Test: "guest.start", Action: fail}, g.parse(`{"Action":"fail","Test":"TestFailedCalls/guest.start"}`))
}

func TestSelectsScenarios(t *testing.T) {
	all := scenarioGroups([]string{"TestSmoke/a", "TestHADrain/b", "TestNew/c", "TestHASite/d"}, "")
	groups, err := selectTests(all, regexp.MustCompile("^bookworm/"))
	require.NoError(t, err)
	require.Len(t, groups, 2)
	assert.Equal(t, []string{"TestSmoke/a", "TestNew/c"}, groups[0].tests)
	assert.Equal(t, []string{"TestHADrain/b", "TestHASite/d"}, groups[1].tests)
	_, err = selectTests(all, regexp.MustCompile("absent"))
	require.ErrorContains(t, err, "no test matches")
}

func TestEachSANTestHasItsOwnHosts(t *testing.T) {
	groups := umlGroups([]string{"TestSAN/a", "TestMetadataLoss/b", "TestSAN/c"}, "")
	require.Len(t, groups, 2)
	assert.Equal(t, []string{"TestSAN/a", "TestSAN/c"}, groups[1].tests)
	assert.Contains(t, groups[1].argv(groups[1].tests), "PROFILE=uml")
}

func TestCommitsAndChangedTrees(t *testing.T) {
	t.Chdir(t.TempDir())
	ctx := t.Context()
	_, err := output(ctx, "sh", "-ec",
		"git init -q; for n in 1 2 3; do echo $n >file; git add .; git -c user.name=x -c user.email=x@example.org commit -qm $n; done")
	require.NoError(t, err)
	commits, err := acceptedCommits(ctx, "HEAD~")
	require.NoError(t, err)
	require.Len(t, commits, 2)
	_, err = acceptedCommits(ctx, "absent")
	require.ErrorContains(t, err, "not an ancestor")

	require.NoError(t, checkTree(ctx, commits[0]))
	require.ErrorContains(t, checkTree(ctx, commits[1]), "file differs")
	require.NoError(t, os.WriteFile("new", nil, 0o600))
	require.ErrorContains(t, checkTree(ctx, commits[0]), "new differs")
}
