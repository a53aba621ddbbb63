package rpc

import (
	"context"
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

const procClose = 2

func TestACancelledQueryEndsItsConnectionProperly(t *testing.T) {
	f := newFake(t, both...)
	cancelled, cancel := context.WithCancel(ctx)
	answer := make(chan struct{})
	_, err := call(cancelled, New(Options{Dir: f.dir, Timeout: time.Minute}), "ask", readSockets, func(*libvirt.Libvirt) (bool, error) {
		cancel()
		<-answer
		return true, nil
	})
	require.Error(t, err)
	close(answer)
	require.Eventually(t, func() bool { return f.open.Load() == 0 }, time.Minute, time.Millisecond)
	require.EqualValues(t, procClose, f.last(procClose).proc)
}

func TestACancelledWatchEndsItsConnectionProperly(t *testing.T) {
	f := newFake(t, both...)
	cancelled, cancel := context.WithCancel(ctx)
	defer cancel()
	always := func() bool { return true }
	require.NoError(t, New(Options{Dir: f.dir}).listen(cancelled, nil, always, time.Hour, func(any) { cancel() }))
	require.Eventually(t, func() bool { return f.last(procClose).proc == procClose }, time.Minute, time.Millisecond)
}
