package rpc

import (
	"net"
	"sync/atomic"
	"time"

	"github.com/digitalocean/go-libvirt"
)

const (
	// maxLingering bounds the connections that wait for their end. libvirt accepts 5,000.
	maxLingering = 128
	lingerPause  = 50 * time.Millisecond
	// closeTimeout bounds the wait for libvirt to acknowledge the end of a connection.
	closeTimeout = time.Second
)

// lingering counts them for the whole process.
var lingering atomic.Int32

// release closes an idle connection, but not while a hook is running. libvirt 9.0 then locks every domain in its event loop, and
// so serves nobody until the hook has ended. A hook that waits for a storage pool would time out.
func (v *Virt) release(l *libvirt.Libvirt, conn net.Conn) {
	if v.o.HookRuns == nil || !v.o.HookRuns() || lingering.Load() >= maxLingering {
		hangUp(l, conn)
		return
	}
	lingering.Add(1)
	go func() {
		defer lingering.Add(-1)
		for v.o.HookRuns() {
			time.Sleep(lingerPause)
		}
		hangUp(l, conn)
	}()
}

// releaseWhen lets a query end whose answer nobody awaits, as when its guest has just left. An abort would log an I/O error.
func (v *Virt) releaseWhen(done <-chan struct{}, l *libvirt.Libvirt, conn net.Conn) {
	select {
	case <-done:
		v.release(l, conn)
	case <-time.After(v.o.Timeout):
		_ = conn.Close()
	}
}

// hangUp announces the end of a connection, because libvirt otherwise logs an I/O error.
func hangUp(l *libvirt.Libvirt, conn net.Conn) {
	abort := time.AfterFunc(closeTimeout, func() { _ = conn.Close() })
	defer abort.Stop()
	_ = l.ConnectClose() // the work is done
	_ = conn.Close()
}
