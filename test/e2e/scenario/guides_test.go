//go:build e2e

package scenario

import (
	_ "embed"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
	"virtlvm/test/e2e/guides"
)

// TestGuides types the examples of the how-to guides. The parts that need a second volume group come last, because it is slow to remove.
func TestGuides(t *testing.T) {
	var first, last []scenario
	for _, g := range guides.All() {
		for _, part := range g.Parts {
			s := scenario{part.Name, func(e *env) { e.followGuide(g, part) }, true}
			if part.NeedsSecond {
				last = append(last, s)
			} else {
				first = append(first, s)
			}
		}
	}
	run(t, first...)
	run(t, last...)
}

//go:embed testdata/guides.sh
var guideFunctions []byte

const guideFunctionsPath = "/run/guides.sh"

var (
	backupID           = regexp.MustCompile(`\d{8}T\d{6}Z-[0-9a-f]{6}`)
	pressesPowerButton = regexp.MustCompile(`guest (stop|reboot)|cluster shutdown|revert .*--start`)
)

func (e *env) followGuide(g guides.Guide, part guides.Part) {
	page, err := g.Read(os.DirFS("../.."))
	require.NoError(e, err)
	examples := part.Examples(page)
	require.NotEmpty(e, examples)

	if part.NeedsSecond {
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
	e.prepare(e.a, "end_of_tutorial; "+part.Given)

	for _, x := range examples {
		if tests := x.ValuesIn(part.Untyped); len(tests) > 0 {
			e.Logf("left to %s: %s", tests[0], x.Command)
			continue
		}
		for _, script := range x.ValuesIn(part.Before) {
			e.prepare(e.a, script)
		}
		if pressesPowerButton.MatchString(x.Command) {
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
func (e *env) typeExample(x guides.Example) {
	e.Helper()
	command := strings.ReplaceAll(x.Command, "smtp.example.com", "127.0.0.1")
	if backupID.MatchString(command) {
		command = backupID.ReplaceAllString(command, e.prepare(e.a, "latest_backup vm1"))
	}
	r, err := e.a.Run(e.ctx, "echo y | script -qec "+cluster.Quote("stty cols 140 -echo; "+command)+" /dev/null")
	require.NoError(e, err)
	e.Logf("# %s\n%s", command, r.Output())
	if !x.Fails {
		require.Zero(e, r.Exit, command)
		return
	}
	const usageError = 2
	assert.NotContains(e, []int{0, usageError}, r.Exit, command)
}
