package sidebyside

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/disk/qemuimg"
)

func TestWidth(t *testing.T) {
	for width, want := range map[int]time.Duration{1: 5 * time.Second, 2: 3 * time.Second, 5: time.Second} {
		synctest.Test(t, func(t *testing.T) {
			task := Task{Run: func(context.Context, io.Writer) error {
				time.Sleep(time.Second)
				return nil
			}}
			began := time.Now()
			require.NoError(t, Run(t.Context(), io.Discard, width, []Task{task, task, task, task, task}))
			assert.Equal(t, want, time.Since(began))
		})
	}
}

func TestFailureStopsTheOthersAndWaitsForThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broken := errors.New("broken")
		var ended atomic.Int32
		slow := Task{Run: func(ctx context.Context, _ io.Writer) error {
			<-ctx.Done()
			time.Sleep(time.Minute)
			ended.Add(1)
			return ctx.Err()
		}}
		failing := Task{Run: func(context.Context, io.Writer) error {
			time.Sleep(time.Second)
			return broken
		}}
		require.ErrorIs(t, Run(t.Context(), io.Discard, 2, []Task{slow, failing, slow}), broken)
		assert.EqualValues(t, 1, ended.Load(), "the third never starts")
	})
}

func TestSkippedTasksAreNoSuccess(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	task := Task{Run: func(context.Context, io.Writer) error { return nil }}
	require.ErrorIs(t, Run(ctx, io.Discard, 2, []Task{task, task}), context.Canceled)
}

func TestProgressAddsUp(t *testing.T) {
	var out strings.Builder
	total := &sum{out: &out, bytes: 400}
	small, large := &part{sum: total, bytes: 100}, &part{sum: total, bytes: 300}
	total.parts = []*part{small, large}
	expect := func(phase string, done float64) {
		t.Helper()
		announced, bytes := qemuimg.Announced(out.String())
		assert.Equal(t, phase, announced)
		assert.EqualValues(t, 400, bytes)
		assert.InDelta(t, done, qemuimg.Fraction(out.String()), 0.001)
	}

	qemuimg.Announce(small, "copying vda", 100)
	qemuimg.Report(small, 0.4)
	expect("copying vda", 0.1)
	for _, piece := range []string{"phase 300 compa", "ring vdb\n    (20.", "00/100%)\r"} {
		_, err := io.WriteString(large, piece)
		require.NoError(t, err)
	}
	expect("copying vda, comparing vdb", 0.25)
	small.finish()
	expect("comparing vdb", 0.4)
}
