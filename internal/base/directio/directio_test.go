package directio

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestAwaitDistinguishesCancellationFromTimeout(t *testing.T) {
	stalled := func(context.Context) (int, error) {
		<-t.Context().Done()
		return 1, nil
	}
	_, err := Await(t.Context(), time.Millisecond, stalled)
	require.ErrorIs(t, err, ErrStalled)

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = Await(ctx, time.Hour, stalled)
	require.ErrorIs(t, err, context.Canceled)
	assert.NotErrorIs(t, err, ErrStalled)
}

func TestWriteIsPaddedToABlock(t *testing.T) {
	path := filepath.Join(t.TempDir(), "volume")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	f, err := Open(path, os.O_WRONLY)
	require.NoError(t, err)
	require.NoError(t, WithBuffer(Block+1, func(b []byte) error {
		b[Block] = 7
		_, err := f.Write(b)
		return err
	}))
	require.NoError(t, f.Close())

	want := make([]byte, 2*Block)
	want[Block] = 7
	got, err := os.ReadFile(path)
	require.NoError(t, err)
	assert.Equal(t, want, got)
}
