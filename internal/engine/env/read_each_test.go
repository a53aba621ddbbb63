package env

import (
	"io"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestReadEach(t *testing.T) {
	var sum atomic.Int64
	require.NoError(t, ReadEach(100, func(i int) error {
		sum.Add(int64(i))
		return nil
	}))
	assert.EqualValues(t, 4950, sum.Load())

	for firstBad, most := range map[int]int64{0: 1, 16: 40} {
		var calls atomic.Int64
		err := ReadEach(1000, func(i int) error {
			calls.Add(1)
			if i >= firstBad {
				return io.ErrUnexpectedEOF
			}
			return nil
		})
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
		assert.LessOrEqual(t, calls.Load(), most, "storage that hangs must not block a thread for each read")
	}
}
