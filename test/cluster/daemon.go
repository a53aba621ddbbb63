package cluster

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/daemon/node"
	"virtlvm/internal/libvirt/domain"
)

// Daemon is one process of a host's virtlvmd, with the components of the real one. All its dependencies pass through
// it, so that after Kill each of its goroutines ends at its next access.
type Daemon struct {
	Host *Host
	Node *node.Node

	c       *Cluster
	Engine  *Engine
	routes  []api.PeerRoute // for a cluster without commands
	Stop    context.CancelFunc
	Done    chan struct{} // closed when its loop has ended
	Serving chan struct{} // closed when it accepts requests
	Dead    chan struct{} // closed by Kill

	unlisted atomic.Pointer[error] // the fault of a read, until it has failed a report too
}

// Launch starts the daemon without waiting for it.
func (h *Host) Launch() *Daemon {
	t := h.Cluster.T
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	d := &Daemon{
		Host: h, c: h.Cluster, Stop: stop,
		Done: make(chan struct{}), Serving: make(chan struct{}), Dead: make(chan struct{}),
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	require.Nil(t, h.daemon, "the daemon of %s runs", h.Name)
	var err error
	d.Node, err = node.New(d.system())
	require.NoError(t, err)
	d.Node.Supervisor.Evaluate = func(ctx context.Context, guests ...placement.Guest) (fits []placement.Fit) { // every host has room
		for _, g := range guests {
			fit := placement.Fit{Memory: 1, Free: 100}
			if dom, err := domain.Parse(g.Definition); err == nil {
				fit.NoUplink = d.Node.Uplinks.Down(ctx, dom.Links)
			}
			if d.Node.UnwrappedDeps().Placement().Mark.Drained() {
				fit.Problems = []string{"it is drained"}
			}
			fits = append(fits, fit)
		}
		return fits
	}
	if h.Cluster.Options.Memory {
		d.Node.Registry.Yield = nil // without a database, there are no commands to interrupt
		d.Node.Engine.Hooks.Witness = unwitnessed{}
		require.NoError(t, d.Node.History.Close())
	}
	d.Node.Failover.Evaluate = d.Node.Supervisor.Evaluate
	d.Engine, d.routes = newEngine(d.Node.Engine), d.Node.PeerRoutes()
	h.daemon = d
	h.node.Set(d.Node)
	close(h.up)
	go d.run(ctx)
	return d
}

// run follows the start of virtlvmd: it loads the holds, drains the spool and then accepts requests.
func (d *Daemon) run(ctx context.Context) {
	defer close(d.Done)
	ctx = d.c.Named(ctx, d.Host.Name+" daemon")
	d.Engine.Engine.Load(ctx)
	d.drainSpool(ctx)
	close(d.Serving)
	go d.watchSpool(d.c.Named(ctx, d.Host.Name+" spool"))
	d.Engine.Run(ctx, time.Minute)
}

// watchSpool processes the events that hooks spool while the daemon runs.
func (d *Daemon) watchSpool(ctx context.Context) {
	const pause = 5 * time.Second
	for {
		select {
		case <-d.after(pause):
			d.alive()
			if d.drainSpool(ctx) {
				d.Engine.Kick()
			}
		case <-ctx.Done():
			return
		}
	}
}

// drainSpool processes the spooled events, and removes each afterwards.
func (d *Daemon) drainSpool(ctx context.Context) (any bool) {
	h := d.Host
	for {
		h.mu.Lock()
		if len(h.spool) == 0 {
			h.mu.Unlock()
			return any
		}
		call := h.spool[0]
		h.mu.Unlock()
		d.Engine.ReplaySpool(ctx, call)
		d.alive()
		h.mu.Lock()
		h.spool = h.spool[1:]
		h.mu.Unlock()
		any = true
	}
}

// isAlive reports whether a process of this host exists. Its libvirtd and its LVM commands run in the test's process.
func (d *Daemon) isAlive(pid int, start uint64) bool {
	h := d.Host
	switch _, program := h.Processes.Load(run.Process{PID: pid, Start: start}); {
	case program:
		return true
	case d.Gone():
		return false // lets a goroutine that waits for the process exit
	case pid == os.Getpid():
		return start == h.libvirtdStart()
	case pid == orphanPID:
		return h.Orphan.Get()() != nil
	}
	return h.LVM.Alive(pid, start)
}

func (h *Host) libvirtdStart() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.libvirtd
}

func (d *Daemon) find(argv []string) []run.Process {
	if o := d.Host.Orphan.Get()(); o != nil && equal(o, argv) {
		return []run.Process{{PID: orphanPID}}
	}
	return d.Host.LVM.Find(argv)
}

func (d *Daemon) after(pause time.Duration) <-chan time.Time {
	switch {
	case d.Gone():
		now := make(chan time.Time)
		close(now)
		return now
	case d.c.Options.After != nil:
		return d.c.Options.After(d, pause)
	}
	return time.After(pause)
}

// StartDaemon starts the daemon and waits for its first reconciliation.
func (h *Host) StartDaemon() {
	t := h.Cluster.T
	t.Helper()
	d := h.Launch()
	require.Eventually(t, func() bool {
		select {
		case <-d.Serving:
			return d.Gone() || d.Engine.Status(context.Background()).Ready
		default:
			return d.Gone()
		}
	}, time.Minute, time.Millisecond)
}

// StopDaemon kills the daemon, as kill -9 does, and waits for its goroutines.
func (h *Host) StopDaemon() {
	d := h.Daemon()
	if d == nil {
		return
	}
	d.Kill()
	<-d.Done
	if d.Node.Store != nil {
		_ = d.Node.Store.Close()
	}
}

// Kill is kill -9: the daemon has no further effect. It does not wait.
func (d *Daemon) Kill() {
	h := d.Host
	h.mu.Lock()
	defer h.mu.Unlock()
	if d.Gone() {
		return
	}
	close(d.Dead)
	_ = d.Node.History.Close()
	d.Stop()
	h.daemon, h.up = nil, make(chan struct{})
}

// Gone reports whether the daemon has been killed.
func (d *Daemon) Gone() bool {
	select {
	case <-d.Dead:
		return true
	default:
		return false
	}
}

// alive ends the goroutine if the daemon has been killed.
func (d *Daemon) alive() {
	if d.Gone() {
		runtime.Goexit()
	}
}

// SavedDir is where libvirt keeps managed-save images.
func (h *Host) SavedDir() string { return filepath.Join(h.Dir, "var/lib/libvirt/qemu/save") }
