package domain

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestUnresponsiveFileSystem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b blockedPaths
		server := make(chan struct{})
		var asked atomic.Int32
		withTimeout := func(path string) error {
			_, err := withTimeout(&b, path, func() (int32, error) { n := asked.Add(1); <-server; return n, nil })
			return err
		}
		began := time.Now()
		require.ErrorIs(t, withTimeout("/nfs/a"), errTimeout)
		assert.Equal(t, accessTimeout, time.Since(began))
		require.ErrorIs(t, withTimeout("/nfs/a"), errTimeout)
		assert.Equal(t, accessTimeout, time.Since(began), "nobody waits for it twice")
		assert.EqualValues(t, 1, asked.Load(), "nor keeps another thread")
		close(server)
		synctest.Wait()
		require.NoError(t, withTimeout("/nfs/a"), "it is back")
		require.NoError(t, withTimeout("/nfs/b"))
	})
}
