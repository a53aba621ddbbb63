package thin

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/disk/storage"
)

// runHost has one thin volume with a disk of 100 GiB, which a program holds.
type runHost struct {
	Volumes
	programs *Programs
	owner    string

	mu              sync.Mutex
	holds           []model.Hold
	size, end, free int64
	exited          bool
	header          storage.Header
	unreadable      error // of the reference counts
}

const formerSize = 4 * gibibyte

func newRunHost(free int64) *runHost {
	h := &runHost{owner: model.Process{PID: 7, Start: 1, Program: "guestfish"}.Owner(), size: formerSize, end: gibibyte, free: free}
	h.holds = []model.Hold{{Owner: h.owner, Name: "vg/thin", Phase: model.PhaseHeld, Role: model.RoleWritable}}
	h.header.Size = 100 * gibibyte
	monitor := &Monitor{
		Volumes: h,
		Header: func(context.Context, model.Volume) (storage.Header, error) {
			defer h.lock()()
			return h.header, nil
		},
		Usage: func(context.Context, model.Volume) (storage.Usage, error) {
			defer h.lock()()
			return storage.Usage{End: h.end}, h.unreadable
		},
		Space: func(context.Context, string) (capacity.Group, error) {
			defer h.lock()()
			return capacity.Group{Free: h.free}, nil
		},
	}
	h.programs = &Programs{
		Monitor: monitor,
		Holds: func(match func(model.Hold) bool) []model.Hold {
			defer h.lock()()
			return slices.DeleteFunc(slices.Clone(h.holds), func(hold model.Hold) bool { return !match(hold) })
		},
		Alive: func(int, uint64) bool {
			defer h.lock()()
			return !h.exited
		},
		Latest: func(v model.Volume) model.Volume {
			v.Tags = []string{model.TagThin}
			return v
		},
		MustBeClosed: func(context.Context, ...model.Volume) error { return nil },
		Reduce: func(_ context.Context, _ string, _ model.Volume, size int64) error {
			h.change(func() { h.resize(min(size, h.size)) })
			return nil
		},
	}
	return h
}

func (h *runHost) lock() func() {
	h.mu.Lock()
	return h.mu.Unlock
}

func (h *runHost) change(do func()) {
	defer h.lock()()
	do()
}

func (h *runHost) resize(size int64) {
	h.free -= size - h.size
	h.size = size
}

func (h *runHost) Size(model.Volume) (int64, error) {
	defer h.lock()()
	return h.size, nil
}

func (h *runHost) Extend(_ context.Context, _ model.Volume, size int64) (int64, error) {
	defer h.lock()()
	if h.free == 0 {
		return 0, errors.New("volume group vg is full")
	}
	h.resize(min(size, h.size+h.free))
	return h.size, nil
}

// start begins the program, and returns its warnings.
func (h *runHost) start(ctx context.Context) (warnings []api.Warning) {
	h.programs.Provide(api.CollectWarnings(ctx, &warnings), h.owner)
	h.programs.Update(ctx)
	return warnings
}

// exit ends the program as if `virtlvm run` had been killed, and returns the size of the volume afterwards.
func (h *runHost) exit(t *testing.T) int64 {
	h.change(func() { h.exited = true })
	time.Sleep(2 * programPoll)
	assert.False(t, h.programs.Provided(h.owner), "the holds must end")
	defer h.lock()()
	return h.size
}

func TestProgramNeverRunsOutOfRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRunHost(200 * gibibyte)
		assert.Empty(t, h.start(t.Context()))
		assert.True(t, h.programs.Provided(h.owner))
		for range 30 {
			h.change(func() {
				h.end += 2 * gibibyte
				require.Less(t, h.end, h.size)
			})
			time.Sleep(time.Second)
		}
		assert.EqualValues(t, 61*gibibyte+capacity.DefaultStep, h.exit(t))
	})
}

func TestProgramThatNeverFlushesFillsALargeOverlay(t *testing.T) {
	const covered = 8 * gibibyte // by a block of reference counts
	synctest.Test(t, func(t *testing.T) {
		h := newRunHost(200 * gibibyte)
		h.header.Options = []string{"cluster_size=131072"}
		h.end = mebibyte
		h.start(t.Context())
		for written := int64(0); written < 60*gibibyte; written += 2 * gibibyte {
			h.change(func() {
				h.end = max(h.end, written/covered*covered)
				require.Less(t, written+2*gibibyte, h.size)
			})
			time.Sleep(time.Second)
		}
		h.exit(t)
	})
}

func TestProgramCanSnapshotAndRewriteAFullImage(t *testing.T) {
	for free, want := range map[int64]int64{200 * gibibyte: 2 * gibibyte, 0: gibibyte} {
		synctest.Test(t, func(t *testing.T) {
			h := newRunHost(free)
			h.header.Size = gibibyte
			h.size = gibibyte + 4*mebibyte
			assert.Empty(t, h.start(t.Context()), "ordinary writes fit")
			h.change(func() { assert.Greater(t, h.size, want) })
			assert.EqualValues(t, gibibyte+4*mebibyte, h.exit(t))
		})
	}
}

func TestProgramReturnsOnlyWhatIsKnownToBeUnused(t *testing.T) {
	const withRoom = gibibyte + programRoom
	for name, tc := range map[string]struct {
		atExit func(*runHost)
		size   int64
	}{
		"nothing was written":  {func(*runHost) {}, formerSize},
		"the image has shrunk": {func(h *runHost) { h.end = mebibyte }, formerSize},
		"the end is unknown":   {func(h *runHost) { h.unreadable = storage.ErrFormat }, withRoom},
		"a guest has started":  {func(h *runHost) { h.holds = append(h.holds, model.Hold{Owner: "uuid"}) }, withRoom},
		"an operator holds it": {func(h *runHost) { h.holds = append(h.holds, model.Hold{Owner: model.OwnerOperator}) }, withRoom},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := newRunHost(200 * gibibyte)
			h.start(t.Context())
			synctest.Wait()
			h.change(func() { tc.atExit(h) })
			assert.Equal(t, tc.size, h.exit(t), name)
		})
	}
}

func TestProgramLeavesSpaceToOthers(t *testing.T) {
	for name, unreadable := range map[string]error{"ordinary": nil, "lazy reference counts": errors.New("out of date")} {
		synctest.Test(t, func(t *testing.T) {
			h := newRunHost(10 * gibibyte)
			h.unreadable = unreadable
			h.start(t.Context())
			time.Sleep(time.Minute)
			h.exit(t)
			assert.GreaterOrEqual(t, h.free, int64(5*gibibyte), name)
		})
	}
}

func TestProgramGetsItsRoomFromTheReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRunHost(100 * gibibyte)
		h.programs.Space = func(context.Context, string) (capacity.Group, error) {
			vg := capacity.Group{Size: 1000 * gibibyte, Free: 100 * gibibyte, Growth: 1000 * gibibyte}
			vg.ReservePercent = 10
			assert.Zero(t, vg.Available())
			return vg, nil
		}
		h.start(t.Context())
		h.change(func() { assert.EqualValues(t, gibibyte+programRoom, h.size) })
		assert.EqualValues(t, formerSize, h.exit(t))
	})
}

func TestProgramStartsInAFullGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRunHost(0)
		h.end = h.size
		warnings := h.start(t.Context())
		require.Len(t, warnings, 1)
		assert.Contains(t, warnings[0].Message, "cannot extend vg/thin: volume group vg is full")
		assert.EqualValues(t, formerSize, h.exit(t))
	})
}

func TestReaderGetsNoRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRunHost(200 * gibibyte)
		h.holds[0].Role = model.RoleReadOnly
		h.start(t.Context())
		assert.False(t, h.programs.Provided(h.owner))
		assert.EqualValues(t, formerSize, h.exit(t))
	})
}
