package main

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/rpc"
)

// TestServe uses the daemon's client.
func TestServe(t *testing.T) {
	const uuid = "11111111-2222-3333-4444-555555555555"
	dir := t.TempDir()
	environ := []string{"FAKEVIRT_DIR=" + dir}
	ctx, stop := context.WithCancel(t.Context())
	code := make(chan int, 1)
	go func() { code <- run(ctx, []string{"serve"}, environ, io.Discard, io.Discard) }()
	t.Cleanup(func() {
		stop()
		assert.Zero(t, <-code)
		run(context.Background(), []string{"destroy", "vm1"}, environ, io.Discard, io.Discard)
	})
	v := rpc.New(rpc.Options{Dir: filepath.Join(dir, "run/libvirt"), Timeout: time.Minute})
	require.Eventually(t, func() bool { return api.KindOf(v.Start(ctx, uuid)) == api.KindNotFound }, time.Minute, 10*time.Millisecond)

	require.NoError(t, v.Define(ctx, definition))
	require.ErrorContains(t, v.Start(ctx, uuid), "Cannot access storage file '/dev/vg/lv'")
	reason, err := v.ShutoffReason(ctx, uuid)
	require.NoError(t, err)
	assert.Equal(t, "unknown", reason)

	require.NoError(t, os.MkdirAll(filepath.Join(dir, "dev/vg"), 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "dev/vg/lv"), make([]byte, 8192), 0o600))
	require.NoError(t, v.Start(ctx, uuid))
	reason, err = v.ShutoffReason(ctx, uuid)
	require.NoError(t, err)
	assert.Empty(t, reason)

	_, err = v.JobStats(ctx, uuid)
	assert.Error(t, err, "an unknown procedure")
}
