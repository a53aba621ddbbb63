package rpc

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/digitalocean/go-libvirt"
	"github.com/stretchr/testify/require"
)

func TestAConnectionOutlastsARunningHook(t *testing.T) {
	f := newFake(t, both...)
	var hook atomic.Bool
	hook.Store(true)
	v := New(Options{Dir: f.dir, HookRuns: hook.Load})
	_, err := call(ctx, v, "connect", readSockets, func(*libvirt.Libvirt) (bool, error) { return true, nil })
	require.NoError(t, err)
	closed := func() bool { return f.open.Load() == 0 }
	require.Never(t, closed, 4*lingerPause, time.Millisecond)
	hook.Store(false)
	require.Eventually(t, closed, 20*time.Second, time.Millisecond)
}
