package task

import (
	"context"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/base/view"
)

func TestPassesOfOneTickShareAView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		var group Group
		var mu sync.Mutex
		began := time.Now()
		passes := map[*view.View][]time.Duration{}
		pass := func(ctx context.Context) {
			mu.Lock()
			shared := view.Of(TickView(ctx))
			passes[shared] = append(passes[shared], time.Since(began))
			mu.Unlock()
			time.Sleep(time.Second) // which must not shift the next pass
		}
		group.Start(ctx, Task{Run: Every(10*time.Second, pass)})
		time.Sleep(3 * time.Second)
		group.Start(ctx, Task{Run: Every(20*time.Second, pass)})
		time.Sleep(20 * time.Second)
		cancel()
		group.Wait(t.Context())

		assert.ElementsMatch(t, [][]time.Duration{{10 * time.Second}, {20 * time.Second, 20 * time.Second}}, slices.Collect(maps.Values(passes)))
	})
}
