package gate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/run"
	"virtlvm/internal/san/lvm"
)

func editStatus(t *testing.T, g *Gate, old, replacement string) {
	t.Helper()
	path := filepath.Join(g.StatusDir, "vm1.xml")
	doc, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Contains(t, string(doc), old)
	require.NoError(t, os.WriteFile(path, []byte(strings.Replace(string(doc), old, replacement, 1)), 0o600))
}

func TestOnlyAFailedResumeProvesThatAnArrivalNeverRan(t *testing.T) {
	const finishing = `<job type='none' async='migration in' phase='finish3'/>`
	for name, tc := range map[string]struct {
		state, job string
		neverRan   bool
	}{
		"the resume has failed":         {"state='paused' reason='migration'", finishing, true},
		"it pauses after the resume":    {"state='running' reason='migrated'", finishing, false},
		"it has paused on an I/O error": {"state='paused' reason='ioerror'", finishing, false},
		"the file is outdated":          {"state='paused' reason='migration'", strings.Replace(finishing, "finish3", "prepare", 1), false},
		"the migration is over":         {"state='paused' reason='migration'", "", false},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGate(t, volume, tc.job)
			_, err := g.Store.Update(vm1.UUID, func(s *State) { s.Arrival = &Arrival{Gated: true} })
			require.NoError(t, err)
			require.NoError(t, g.Acquire(t.Context(), vm1, Image{Path: volume}))

			editStatus(t, g, "state='paused' reason='user'", tc.state)
			g.Release(vm1)
			state, err := g.Store.Read(vm1.UUID)
			require.NoError(t, err)
			assert.Equal(t, tc.neverRan, state.Arrival.NeverRan())
		})
	}
}

// libvirt could not write the status file, so that still shows the pause for the migration.
func TestAnUnchangedStatusFileProvesNothing(t *testing.T) {
	asleep := fakeQEMU{cpus: "asleep"}
	for name, tc := range map[string]struct{ atResume, atRelease fakeQEMU }{
		"a vCPU has run":          {asleep, fakeQEMU{cpus: "asleep again"}},
		"a vCPU is running":       {asleep, fakeQEMU{cpusErr: errors.New("awake")}},
		"QEMU has exited since":   {asleep, fakeQEMU{cpusErr: ErrExited}},
		"the vCPUs are not known": {fakeQEMU{cpusErr: errors.New("unnamed")}, fakeQEMU{}},
	} {
		t.Run(name, func(t *testing.T) {
			g := newArrival(t)
			g.QEMU = &tc.atResume
			require.NoError(t, g.Acquire(t.Context(), vm1, Image{Path: volume}))
			g.QEMU = &tc.atRelease
			g.Release(vm1)
			assert.False(t, neverRan(t, g))

			require.NoError(t, g.Acquire(t.Context(), vm1, Image{Path: volume}))
			g.Release(vm1)
			assert.False(t, neverRan(t, g), "a later resume has failed")
		})
	}
}

func TestAQEMUThatHasExitedNeverRuns(t *testing.T) {
	g := newArrival(t)
	g.QEMU = &fakeQEMU{cpusErr: ErrExited}
	require.ErrorIs(t, g.Acquire(t.Context(), vm1, Image{Path: volume}), ErrExited)
	assert.True(t, neverRan(t, g))
}

func TestBreakGlassLeavesNoFalseProof(t *testing.T) {
	g := newArrival(t)
	g.BreakGlass = func() bool { return true }
	other, err := g.Store.lock() // so that no update succeeds
	require.NoError(t, err)
	defer other.Close()
	require.NoError(t, g.Acquire(t.Context(), vm1, Image{Path: volume}))
	assert.False(t, neverRan(t, g))
}

// newArrival returns a gate at which vm1 is about to resume after its migration.
func newArrival(t *testing.T) *Gate {
	t.Helper()
	g := newGate(t, volume, `<job type='none' async='migration in' phase='finish3'/>`)
	editStatus(t, g, "reason='user'", "reason='migration'")
	_, err := g.Store.Update(vm1.UUID, func(s *State) { s.Arrival = &Arrival{Gated: true} })
	require.NoError(t, err)
	return g
}

func neverRan(t *testing.T, g *Gate) bool {
	t.Helper()
	state, err := g.Store.Read(vm1.UUID)
	require.NoError(t, err)
	return state.Arrival.NeverRan()
}

func TestSleepingCPUs(t *testing.T) {
	qemu := ImageLocks{Proc: t.TempDir()}
	setThread := func(id, name, state string, switches int) {
		dir := filepath.Join(qemu.Proc, "700/task", id)
		require.NoError(t, os.MkdirAll(dir, 0o700))
		status := fmt.Sprintf("Name:\t%s\nState:\t%s\nvoluntary_ctxt_switches:\t%d\nnonvoluntary_ctxt_switches:\t2\n", name, state, switches)
		require.NoError(t, os.WriteFile(filepath.Join(dir, "status"), []byte(status), 0o600))
	}
	sleeping := func() string {
		cpus, err := qemu.SleepingCPUs(vm1)
		require.NoError(t, err)
		return cpus
	}

	_, err := qemu.SleepingCPUs(vm1)
	require.ErrorIs(t, err, ErrExited)
	setThread("700", "qemu-system-x86", "R (running)", 1)
	_, err = qemu.SleepingCPUs(vm1)
	require.ErrorContains(t, err, "no thread")

	setThread("701", "CPU 0/KVM", "S (sleeping)", 5)
	setThread("702", "CPU 1/KVM", "S (sleeping)", 5)
	before := sleeping()
	setThread("700", "qemu-system-x86", "S (sleeping)", 9)
	assert.Equal(t, before, sleeping())

	setThread("702", "CPU 1/KVM", "R (running)", 5)
	_, err = qemu.SleepingCPUs(vm1)
	require.ErrorContains(t, err, "not asleep")
	setThread("702", "CPU 1/KVM", "S (sleeping)", 6)
	assert.NotEqual(t, before, sleeping())
}

// staleSource has the one device of a source.
type staleSource struct {
	LVM
	fakeQEMU
	unlockable bool
	locked     atomic.Bool
	onWipe     func()
}

func (*staleSource) Devices() (map[string]lvm.Device, error) {
	return map[string]lvm.Device{"LVM-1": {Name: "vg_san-vm1"}}, nil
}

func (s *staleSource) Run(context.Context, run.Cmd) (run.Result, error) {
	s.onWipe()
	return run.Result{}, nil
}

func (s *staleSource) KeepInactive(Guest) (func(), error) {
	if s.unlockable {
		return nil, errors.New("permission denied")
	}
	s.locked.Store(true)
	return func() { s.locked.Store(false) }, nil
}

func TestAnIsolatedSourceAcceptsARetractionOnlyWithIntactImages(t *testing.T) {
	const job = `<job type='none' async='migration out' phase='confirm3_cancelled' asyncStarted='5'/>`
	for _, unlockable := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			g := newGate(t, volume, job)
			retracts := func() bool {
				state, err := g.Store.Read(vm1.UUID)
				require.NoError(t, err)
				return state.Departure.Retract()
			}
			var wiped atomic.Bool
			source := &staleSource{unlockable: unlockable, onWipe: func() {
				wiped.Store(true)
				assert.False(t, retracts(), "virtlvmd could restore the device before it is wiped")
			}}
			g.LVM = source
			g.QEMU = source
			g.Runner = source
			depart(t, g, &OutgoingMigration{PID: vm1.PID, JobStarted: 5, Outcome: TakenOver, Devices: []string{"LVM-1"}})

			require.ErrorContains(t, g.Acquire(t.Context(), vm1, Image{Path: volume}), "this copy is stale")
			time.Sleep(time.Second)
			assert.Equal(t, unlockable, wiped.Load())
			assert.Equal(t, !unlockable, source.locked.Load(), "libvirt may still reactivate the images")
			editStatus(t, g, job, "")
			time.Sleep(time.Second)
			assert.False(t, source.locked.Load())
			assert.True(t, wiped.Load())

			require.ErrorContains(t, g.Acquire(t.Context(), vm1, Image{Path: volume}), "this copy is stale")
			assert.Equal(t, !unlockable, retracts())
		})
	}
}

func TestASourceIsNotIsolatedAfterItsRetraction(t *testing.T) {
	const job = `<job type='none' async='migration out' phase='confirm3_cancelled' asyncStarted='5'/>`
	for _, next := range []*OutgoingMigration{{PID: vm1.PID, JobStarted: 5, Outcome: NeverRan, Retracted: true}, nil} {
		synctest.Test(t, func(t *testing.T) {
			g := newGate(t, volume, job)
			source := &staleSource{onWipe: func() { t.Error("the guest may be running") }}
			g.LVM = source
			g.QEMU = source
			g.Runner = source
			depart(t, g, &OutgoingMigration{PID: vm1.PID, JobStarted: 5, Outcome: TakenOver, Devices: []string{"LVM-1"}})
			require.Error(t, g.Acquire(t.Context(), vm1, Image{Path: volume}))

			depart(t, g, next)
			editStatus(t, g, job, "")
			time.Sleep(time.Second)
			assert.False(t, source.locked.Load())
		})
	}
}
