package vgread

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/directio"
)

func TestDirectReadsAnyRange(t *testing.T) {
	root := t.TempDir()
	content := bytes.Repeat([]byte("0123456789a"), 12*1024)[:130*1024+512]
	require.NoError(t, os.WriteFile(filepath.Join(root, "lun"), content, 0o600))
	read := Direct(root)
	size := int64(len(content))
	for _, r := range [][2]int64{{0, 8192}, {4608, 777}, {512, 100_000}, {size - 512, 512}} {
		data, err := read(t.Context(), "/lun", r[0], r[1])
		require.NoError(t, err)
		assert.Equal(t, content[r[0]:][:r[1]], data)
	}
	_, err := read(t.Context(), "/lun", size-512, 513)
	assert.True(t, err != nil && !isInterruption(t.Context(), err), "beyond the end: %v", err)
	_, err = read(t.Context(), "/absent", 0, 512)
	assert.ErrorIs(t, err, os.ErrNotExist)
}

func TestHangingDeviceBlocksOneRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		repaired := make(chan struct{})
		var started atomic.Int32
		read := guarded(func(device string, _, _ int64) ([]byte, error) {
			if device == "hangs" {
				started.Add(1)
				<-repaired
			}
			time.Sleep(time.Millisecond)
			return nil, io.EOF
		})
		var callers sync.WaitGroup
		for range 20 {
			callers.Go(func() {
				_, err := read(t.Context(), "hangs", 0, 512)
				assert.ErrorIs(t, err, directio.ErrStalled)
				assert.Equal(t, api.KindStuck, api.KindOf(err))
			})
			callers.Go(func() {
				_, err := read(t.Context(), "works", 0, 512)
				assert.Equal(t, io.EOF, err)
			})
		}
		callers.Wait()
		assert.EqualValues(t, 1, started.Load())

		synctest.Wait()
		close(repaired)
		_, err := read(t.Context(), "hangs", 0, 512)
		assert.Equal(t, io.EOF, err)
	})
}
