package batch

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// submit sends the requests 0 to 4, a millisecond apart, to a server that needs a second for a batch.
func submit(t *testing.T, timeout time.Duration, serve func(Take[int]) ([]int, error)) (batches [][]int, errs []error) {
	errs = make([]error, 5)
	synctest.Test(t, func(t *testing.T) {
		var q Queue[int]
		var wg sync.WaitGroup
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		for i := range errs {
			wg.Go(func() {
				errs[i] = q.Do(ctx, nil, "vg", i, func(take Take[int]) error {
					batch, err := serve(take)
					batches = append(batches, batch)
					time.Sleep(time.Second)
					return err
				})
			})
			time.Sleep(time.Millisecond)
		}
		wg.Wait()
		assert.Empty(t, q.lines)
	})
	return batches, errs
}

func sameParity(take Take[int]) ([]int, error) {
	return take(func(batch []int, next int) bool { return batch[0]%2 == next%2 }), nil
}

func TestBatchesKeepTheOrder(t *testing.T) {
	batches, errs := submit(t, time.Hour, sameParity)
	assert.Equal(t, [][]int{{0}, {1, 3}, {2, 4}}, batches)
	assert.NoError(t, errors.Join(errs...))
}

func TestOnlyWaitingRequestsAreCancelled(t *testing.T) {
	batches, errs := submit(t, 1500*time.Millisecond, sameParity)
	assert.Equal(t, [][]int{{0}, {1, 3}}, batches)
	require.NoError(t, errs[3])
	assert.ErrorContains(t, errs[4], "vg is busy")
}

func TestInterruptedBatchFails(t *testing.T) {
	_, errs := submit(t, time.Hour, func(take Take[int]) ([]int, error) {
		batch, _ := sameParity(take)
		if batch[0] == 1 {
			runtime.Goexit()
		}
		return batch, nil
	})
	require.ErrorContains(t, errs[3], "interrupted")
	assert.NoError(t, errs[4])
}

func TestReadIsNeverOlderThanTheCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q Queue[*time.Time]
		var wg sync.WaitGroup
		reads := 0
		for range 20 {
			wg.Go(func() {
				called := time.Now()
				started, err := Read(t.Context(), nil, &q, "vg", func(context.Context) (time.Time, error) {
					reads++
					defer time.Sleep(time.Second)
					return time.Now(), nil
				})
				assert.NoError(t, err)
				assert.False(t, started.Before(called))
			})
			time.Sleep(time.Millisecond)
		}
		wg.Wait()
		assert.Equal(t, 2, reads)
	})
}
