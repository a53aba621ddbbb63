package parse

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzSize(f *testing.F) {
	for _, seed := range []string{"20G", "+1.00 GiB", "<1,50g", "2048s", "5GB", "1 MiB (1048576 bytes)", "3.99E", "120.00 MiB/s"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if rate, err := Rate(text); err == nil {
			require.GreaterOrEqual(t, rate, int64(0))
		}
		size, err := Size(text)
		if err != nil {
			return
		}
		require.Positive(t, size.Bytes)
		again, err := Size(fmt.Sprint(size.Bytes))
		require.NoError(t, err)
		require.Equal(t, size.Bytes, again.Bytes)
	})
}
