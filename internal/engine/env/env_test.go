package env_test

import (
	"context"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/engine/enginetest"
	"virtlvm/internal/engine/env"
)

func TestWorkersMergeTasksPerKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := env.NewWorkers(enginetest.NewHost().Env)
		resume, ran := make(chan struct{}), make(chan string, 3)
		w.Go(t.Context(), "slow", func(context.Context) { <-resume })
		w.Go(t.Context(), "slow", func(context.Context) { ran <- "replaced" })
		w.Go(t.Context(), "slow", func(context.Context) { ran <- "latest" })
		w.Go(t.Context(), "fast", func(context.Context) { ran <- "fast" })
		synctest.Wait()
		assert.Equal(t, "fast", <-ran)
		assert.Empty(t, ran)
		assert.True(t, w.Finished.Clear())
		close(resume)
		w.Wait()
		assert.Equal(t, "latest", <-ran)
		assert.Empty(t, ran)
	})
}

func TestMapIsBoundedAndOrdered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		items, began := rand.Perm(100), time.Now()
		assert.Equal(t, items, env.Map(items, func(n int) int {
			time.Sleep(time.Second)
			return n
		}))
		assert.Equal(t, 2*time.Second, time.Since(began))
	})
}

func TestRetryEndsAtDeadline(t *testing.T) {
	h, retries := enginetest.NewHost(), 0
	for deadline := h.Clock.Add(3 * time.Second); h.Env.Retry(t.Context(), deadline, time.Second); {
		retries++
	}
	assert.Equal(t, 3, retries)
}

func TestReadinessOutranksCancellation(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	s := env.NewSignals()
	require.Error(t, s.AwaitReady(ctx))
	s.SetReady()
	require.NoError(t, s.AwaitReady(ctx))
}
