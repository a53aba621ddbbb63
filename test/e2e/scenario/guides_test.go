//go:build e2e

package scenario

import (
	_ "embed"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

// TestGuides types the examples of the everyday how-to guides. Each guide begins where Getting started ends.
func TestGuides(t *testing.T) {
	for _, g := range everydayGuides() {
		run(t, scenario{strings.ReplaceAll(g.page, "-", "_"), g.follow, true})
	}
}

// guide is a page of docs/how-to, with what its text takes for granted.
type guide struct {
	page        string
	needsSecond bool // the volume group vg_two
	// given runs before the first example. Like the scripts of before, it can use the functions of testdata/guides.sh.
	given string
	// before has scripts that run ahead of each example whose label contains their key.
	before map[string]string
	// untyped has the reasons why such examples cannot run on test hosts.
	untyped map[string]string
}

//go:embed testdata/guides.sh
var guideFunctions []byte

const guideFunctionsPath = "/run/guides.sh"

// example is a command in a guide.
type example struct {
	command string
	fails   bool // according to the output that the guide shows
}

// label tells apart the examples that show a success and a failure of the same command.
func (x example) label() string {
	if x.fails {
		return "! " + x.command + "\n"
	}
	return x.command + "\n"
}

var (
	// exampleLine matches a command after a prompt or in an indented block, without its comment.
	exampleLine   = regexp.MustCompile(`^(?: *# | {4,})((?:virtlvm|virsh|kill|curl) .*?)(?: {2,}# .*)?$`)
	failureOutput = regexp.MustCompile(`^ *(virtlvm:|VIRTLVM CRITICAL)`)
	backupID      = regexp.MustCompile(`\d{8}T\d{6}Z-[0-9a-f]{6}`)

	pressesPowerButton = regexp.MustCompile(`guest (stop|reboot)|cluster shutdown|revert .*--start`)
)

func examplesOf(page string) (all []example) {
	lines := strings.Split(strings.ReplaceAll(page, "\\\n", ""), "\n")
	for i, line := range lines {
		if match := exampleLine.FindStringSubmatch(line); match != nil {
			all = append(all, example{command: match[1], fails: failureOutput.MatchString(lines[i+1])})
		}
	}
	return all
}

// valuesFor returns the values whose key is in the label of an example.
func valuesFor(table map[string]string, x example) (values []string) {
	for _, key := range slices.Sorted(maps.Keys(table)) {
		if strings.Contains(x.label(), key) {
			values = append(values, table[key])
		}
	}
	return values
}

func (g guide) follow(e *env) {
	page, err := os.ReadFile("../../docs/how-to/" + g.page + ".md")
	require.NoError(e, err)
	examples := examplesOf(string(page))
	require.NotEmpty(e, examples)
	for _, key := range slices.Concat(slices.Collect(maps.Keys(g.before)), slices.Collect(maps.Keys(g.untyped))) {
		isUsed := slices.ContainsFunc(examples, func(x example) bool { return strings.Contains(x.label(), key) })
		require.True(e, isUsed, "no example of %s contains %q", g.page, key)
	}

	if g.needsSecond {
		require.NoError(e, e.c.MakeSecond(e.ctx))
	} else {
		require.NoError(e, e.c.RemoveSecond(e.ctx))
		for _, h := range e.hosts {
			e.must(h, "systemctl restart virtlvmd") // it would remember the wiped VG for a while
		}
	}
	share := e.nfsShare(e.b, e.hosts...)
	defer func() {
		e.prepare(e.a, "remove_guests")
		for _, h := range e.hosts {
			e.prepare(h, "restore_host")
		}
		e.prepare(e.a, "remove_volumes")
	}()
	for _, h := range e.hosts {
		require.NoError(e, h.WriteFile(e.ctx, guideFunctionsPath, guideFunctions))
		e.prepare(h, "set_up_host "+share)
	}
	e.prepare(e.a, "end_of_tutorial; "+g.given)

	for _, x := range examples {
		if reasons := valuesFor(g.untyped, x); len(reasons) > 0 {
			e.Logf("not typed, because %s: %s", reasons[0], x.command)
			continue
		}
		for _, script := range valuesFor(g.before, x) {
			e.prepare(e.a, script)
		}
		if pressesPowerButton.MatchString(x.command) {
			e.prepare(e.a, "on_both await_boot")
		}
		e.typeExample(x)
	}
}

func (e *env) prepare(h *cluster.Host, script string) string {
	e.Helper()
	return e.must(h, ". "+guideFunctionsPath+"; "+script)
}

// typeExample runs a command in a terminal on the first host, and answers its question with yes.
func (e *env) typeExample(x example) {
	e.Helper()
	command := strings.ReplaceAll(x.command, "smtp.example.com", "127.0.0.1")
	if backupID.MatchString(command) {
		command = backupID.ReplaceAllString(command, e.prepare(e.a, "latest_backup vm1"))
	}
	r, err := e.a.Run(e.ctx, "echo y | script -qec "+cluster.Quote("stty cols 140 -echo; "+command)+" /dev/null")
	require.NoError(e, err)
	e.Logf("# %s\n%s", command, r.Output())
	if !x.fails {
		require.Zero(e, r.Exit, command)
		return
	}
	const usageError = 2
	assert.NotContains(e, []int{0, usageError}, r.Exit, command)
}
