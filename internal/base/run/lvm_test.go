package run

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestLVMProgramsGetImpliedArgs(t *testing.T) {
	const config = "--config|" + lvmOutput + "|"
	for line, want := range map[string]string{
		"lvs vg":             "vg|" + config,
		"lvchange -an vg/a":  "-an|vg/a|" + config,
		"lvchange -asy vg/a": "-asy|vg/a|--ignoreactivationskip|" + config,
		"lvmconfig global":   "global|",
		"lvmlockctl --info":  "--info|",
	} {
		b, argv := newBench(t), strings.Fields(line)
		b.program(argv[0], `printf '%s|' "$@"; exit 5`)
		res, err := b.run(Cmd{Name: argv[0], Args: argv[1:]})
		assert.Equal(t, want, string(res.Stdout))
		assert.ErrorContains(t, err, line+": exit code 5")
	}
}

func TestFindLVMProcessOfEitherVersion(t *testing.T) {
	cmd := Cmd{Name: "lvchange", Args: []string{"-c", "read line", "-aey", t.TempDir()}}
	for _, implied := range [][]string{nil, cmd.ImpliedArgs()} {
		child := &exec.Cmd{Path: "/bin/sh", Args: append(cmd.Argv(), implied...)}
		stdin, err := child.StdinPipe()
		require.NoError(t, err)
		require.NoError(t, child.Start())
		assert.Eventually(t, func() bool {
			return slices.ContainsFunc(FindProcesses(cmd.Argv()), func(p Process) bool { return p.PID == child.Process.Pid })
		}, time.Minute, 10*time.Millisecond)
		require.NoError(t, stdin.Close())
		_ = child.Wait()
	}
}
