package task

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/wait"
)

func TestOverduePassIsReportedUntilItEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group
		g.Start(t.Context(),
			Task{Name: "slow", Deadline: Quick, Run: Every(time.Hour, func(ctx context.Context) { wait.Sleep(ctx, 3*Quick) })},
			Task{Name: "quick", Deadline: Quick, Run: Every(time.Hour, func(context.Context) {})})
		time.Sleep(time.Hour + Quick/2)
		assert.Empty(t, g.Problems(), "a pause does not count")
		time.Sleep(Quick)
		require.Len(t, g.Problems(), 1)
		assert.Equal(t, "task/kvm-a/slow", g.Problems()[0].On("kvm-a").Key)
		time.Sleep(2 * Quick)
		assert.Equal(t, []Status{{Name: "slow", Passes: 1, Busy: 3 * Quick}, {Name: "quick", Passes: 1}}, g.Status())
	})
}

func TestTaskAwaitsTheScanAndCanBeWoken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		scanned := make(chan error)
		wake := make(chan struct{})
		g := Group{AwaitScan: func(context.Context) error { return <-scanned }}
		passes := func() uint64 {
			synctest.Wait()
			return g.Status()[0].Passes
		}
		ctx, cancel := context.WithCancel(t.Context())
		g.Start(ctx, Task{AfterScan: true, Run: Repeat(func(context.Context) time.Duration { return time.Hour }, wake)})
		assert.Zero(t, passes())
		close(scanned)
		assert.EqualValues(t, 1, passes())
		wake <- struct{}{}
		assert.EqualValues(t, 2, passes())
		cancel()
		g.Wait(t.Context())
	})
}
