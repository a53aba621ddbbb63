package command

import (
	"encoding/json"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

func keyed(volume, executor string) api.CommandRequest {
	req := copyOf(volume, executor)
	req.IdempotencyKey = "key"
	return req
}

func TestRetriesRunOnce(t *testing.T) {
	for _, executor := range []string{"", "b"} {
		simulate(t, func(s *sim) {
			a, req := s.hosts["a"], keyed("v1", executor)
			req.Args = json.RawMessage(`{"volume":"v1","size":1}`)
			var retries sync.WaitGroup
			for range 10 {
				retries.Go(func() {
					c, err := a.request(req)
					assert.NoError(t, err)
					assert.EqualValues(t, 1, c.ID)
				})
			}
			retries.Wait()
			time.Sleep(time.Second)
			s.w.finish(true)
			a.until(1, time.Hour, model.StateCompleted)
			a.restart()
			req.Args = json.RawMessage(`{ "size": 1, "volume": "v1" }`)
			assert.Equal(t, "COMPLETED", a.run(req).State)
			_, err := a.request(keyed("v2", executor))
			assert.Equal(t, api.KindKeyReused, api.KindOf(err))
			s.w.set(func(w *world) { assert.Len(t, w.starts, 1) })
		}, "a", "b")
	}
}

func TestRefusalLeavesTheKeyUnused(t *testing.T) {
	for _, executor := range []string{"", "b"} {
		simulate(t, func(s *sim) {
			a := s.hosts["a"]
			_, err := a.request(keyed("", executor))
			require.ErrorContains(t, err, "no volume")
			assert.Empty(t, a.run(keyed("v1", executor)).Error)
		}, "a", "b")
	}
}

func TestRetryAfterALostResponseFromTheExecutor(t *testing.T) {
	simulate(t, func(s *sim) {
		s.losing(func(_, _, _ string) bool { return true })
		a := s.hosts["a"]
		first := a.run(keyed("v1", "b"))
		a.restart()
		assert.Equal(t, first.ID, a.run(keyed("v1", "b")).ID)
	}, "a", "b")
}
