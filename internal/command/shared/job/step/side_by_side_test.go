package step

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

func stepsOfDisk(name string, bytes int64) Disk {
	return Disk{"vg/" + name, []job.Step{
		{Argv: []string{"check", name}},
		{Argv: []string{"copy", name}, Phase: phaseCopying, Bytes: bytes},
		{Argv: []string{"compare", name}, Phase: phaseVerifying, Bytes: bytes},
	}}
}

func TestSideBySideSteps(t *testing.T) {
	a, b := stepsOfDisk("a", 100), stepsOfDisk("b", 300)
	unpack := Disk{"vg/c", job.Steps("decompressing", []string{"unpack"})}
	copyA := lane{"vg/a", [][]string{a.Steps[0].Argv, a.Steps[1].Argv}, 100}
	copyB := lane{"vg/b", [][]string{b.Steps[0].Argv, b.Steps[1].Argv}, 300}
	copying := func(bytes int64, all ...lane) job.Step {
		return job.Step{Phase: phaseCopying, Bytes: bytes, Argv: commandLine("side-by-side", lanes(all))}
	}
	verifying := job.Step{Phase: phaseVerifying, Bytes: 400, Argv: commandLine("side-by-side", lanes{
		{"vg/a", [][]string{a.Steps[2].Argv}, 100}, {"vg/b", [][]string{b.Steps[2].Argv}, 300},
	})}

	assert.Empty(t, SideBySide(0, Disk{}, Disk{}))
	assert.Equal(t, a.Steps, SideBySide(0, a, Disk{}))
	assert.Equal(t, []job.Step{unpack.Steps[0], copying(400, copyA, copyB), verifying}, SideBySide(0, a, unpack, b))
	assert.Equal(t, []job.Step{copying(100, copyA), copying(300, copyB), verifying}, SideBySide(20, a, b), "the copies share one limit")
}

func TestManyDisksFitIntoCommandLines(t *testing.T) {
	var disks []Disk
	for range 100 {
		disks = append(disks, stepsOfDisk(strings.Repeat("x", 2000), 1))
	}
	bytes := map[string]int64{}
	for _, s := range SideBySide(0, disks...) {
		assert.Less(t, len(s.Argv[3]), maxArgument)
		bytes[s.Phase] += s.Bytes
	}
	assert.Equal(t, map[string]int64{phaseCopying: 100, phaseVerifying: 100}, bytes)
}

func TestFailedLaneGivesTheReason(t *testing.T) {
	var started sync.WaitGroup
	started.Add(2)
	h := Host{Files: &hostfile.FS{Exec: func(ctx context.Context, argv []string, stdout, stderr io.Writer) int {
		started.Done()
		started.Wait() // for the other disk
		if argv[1] == "b" {
			fmt.Fprint(stdout, "    (3.00/100%)\r\nContent mismatch at offset 512!\n")
			return 3
		}
		<-ctx.Done()
		fmt.Fprintln(stderr, "terminated")
		return 143
	}}}
	code, _, stderr := runStep(t.Context(), h, SideBySide(0, stepsOfDisk("a", 1), stepsOfDisk("b", 1))[1].Argv)
	assert.Equal(t, 3, code)
	assert.Equal(t, "the copy to vg/b failed: Content mismatch at offset 512!", strings.TrimSpace(stderr))
}

func TestRealCopiesSideBySide(t *testing.T) {
	first, second := copyOf(t, agedImage(t), storage.Qcow2), copyOf(t, agedImage(t), storage.Raw)
	steps := SideBySide(0, Disk{"vg/first", CopySteps(first, agedSize)}, Disk{"vg/second", CopySteps(second, agedSize)})
	require.Len(t, steps, 2)
	for _, s := range steps {
		code, stdout, stderr := runStep(t.Context(), hostWithNBD(t), s.Argv)
		require.Zero(t, code, stderr)
		assert.InDelta(t, 1, qemuimg.Fraction(strings.TrimSuffix(stdout, "\n")), 0)
	}

	writeImage(t, second.To.Name, storage.Raw, "-P 7 1G 1")
	code, _, stderr := runStep(t.Context(), hostWithNBD(t), steps[1].Argv)
	assert.Equal(t, exitFailure, code)
	assert.Contains(t, stderr, "vg/second failed: the copy differs from its source after offset 1073741824")
}
