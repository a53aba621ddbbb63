package rpc

import (
	"net"
	"sync/atomic"
	"time"
)

const (
	// maxLingering bounds the connections that wait for their end. libvirt accepts 5,000.
	maxLingering = 128
	lingerPause  = 50 * time.Millisecond
)

// lingering counts them for the whole process.
var lingering atomic.Int32

// release closes an idle connection, but not while a hook is running. libvirt 9.0 then locks every domain in its event loop, and
// so serves nobody until the hook has ended. A hook that waits for a storage pool would time out.
func (v *Virt) release(conn net.Conn) {
	if v.o.HookRuns == nil || !v.o.HookRuns() || lingering.Load() >= maxLingering {
		_ = conn.Close()
		return
	}
	lingering.Add(1)
	go func() {
		defer lingering.Add(-1)
		for v.o.HookRuns() {
			time.Sleep(lingerPause)
		}
		_ = conn.Close()
	}()
}
