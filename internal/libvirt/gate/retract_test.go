package gate

import (
	"context"
	"errors"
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

func TestAFullFileSystemIsRecognized(t *testing.T) {
	require.NoError(t, checkRoom(t.TempDir(), 1))
	require.ErrorContains(t, checkRoom(t.TempDir(), 1<<60), "is full")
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
			depart(t, g, &Departure{PID: vm1.PID, JobStarted: 5, Outcome: TakenOver, Devices: []string{"LVM-1"}})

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
	for _, next := range []*Departure{{PID: vm1.PID, JobStarted: 5, Outcome: NeverRan, Retracted: true}, nil} {
		synctest.Test(t, func(t *testing.T) {
			g := newGate(t, volume, job)
			source := &staleSource{onWipe: func() { t.Error("the guest may be running") }}
			g.LVM = source
			g.QEMU = source
			g.Runner = source
			depart(t, g, &Departure{PID: vm1.PID, JobStarted: 5, Outcome: TakenOver, Devices: []string{"LVM-1"}})
			require.Error(t, g.Acquire(t.Context(), vm1, Image{Path: volume}))

			depart(t, g, next)
			editStatus(t, g, job, "")
			time.Sleep(time.Second)
			assert.False(t, source.locked.Load())
		})
	}
}
