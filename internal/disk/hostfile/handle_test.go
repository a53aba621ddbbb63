package hostfile

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestHandleTimeoutFollowsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stalls []string
		h := &FS{Timeout: time.Minute, Bandwidth: 64 << 10, Stalled: func(path string) { stalls = append(stalls, path) }}
		f, err := h.CreateFile(t.Context(), Target{Path: t.TempDir() + "/f"}, nil)
		require.NoError(t, err)
		began := time.Now()
		require.NoError(t, h.Use(t.Context(), f, func(open *Handle) error {
			_, err := open.Write(make([]byte, 3*Chunk))
			return err
		}))
		assert.Equal(t, 3*64*time.Second, time.Since(began))
		assert.Empty(t, stalls)

		hang := func(d time.Duration) error {
			return h.do(t.Context(), "write", f.Path, func() error { time.Sleep(d); return nil })
		}
		require.NoError(t, hang(50*time.Second))
		require.ErrorContains(t, hang(time.Hour), "does not respond")
		assert.Equal(t, []string{f.Path, "", f.Path}, stalls)
		time.Sleep(time.Hour)
	})
}
