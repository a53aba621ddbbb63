package lazy

import (
	"io"
	"runtime"
	"sync"
	"testing"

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
