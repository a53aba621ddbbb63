package lazy

import (
	"io"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestValuesSurvivesGoexit(t *testing.T) {
	calls := 0
	get := Values(func() (int, error) {
		if calls++; calls == 1 {
			runtime.Goexit()
		}
		return calls, io.EOF
	})
	var wg sync.WaitGroup
	wg.Go(func() { _, _ = get() })
	wg.Wait()
	for range 2 {
		n, err := get()
		require.Equal(t, 2, n)
		require.ErrorIs(t, err, io.EOF)
	}
}

func TestTimePassesWhileCallersWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := Value(func() int {
			time.Sleep(time.Hour)
			return 7
		})
		var callers sync.WaitGroup
		for range 2 {
			callers.Go(func() { assert.Equal(t, 7, slow()) })
		}
		callers.Wait()
	})
}
