package gate

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGate(t, volume, "")
		acquire := func() { require.NoError(t, g.Acquire(t.Context(), vm1, Image{Path: volume})) }
		take := func() Pauses {
			pauses, err := g.Store.TakePauses(vm1.UUID)
			require.NoError(t, err)
			return pauses
		}

		acquire()
		assert.Zero(t, take(), "the first resume ends no pause")

		began := time.Now()
		g.Release(vm1)
		time.Sleep(time.Second)
		acquire()
		time.Sleep(time.Second)
		g.Release(vm1)
		pauses := take()
		assert.Equal(t, time.Second, pauses.Resumed.Sub(began))
		assert.Equal(t, 2*time.Second, pauses.Paused.Sub(began))
		assert.Zero(t, take())

		editStatus(t, g, "state='paused'", "state='running'")
		g.Release(vm1)
		acquire()
		assert.Zero(t, take().Resumed, "a running guest only changes its images")
	})
}
