// Package cluster runs the daemons of several hosts in one process. It uses the real components and wiring on a fake
// SAN and a fake libvirt, whose hooks call the engine directly. All files are in a temporary directory.
package cluster

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/cluster/holders"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/config"
	"virtlvm/internal/daemon/node"
	"virtlvm/internal/engine"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/journal"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// orphanPID is the process ID of Host.orphan.
const orphanPID = 77

// TB is the part of *testing.T and *rapid.T that a cluster needs.
type TB interface {
	Helper()
	Cleanup(func())
	Failed() bool
	FailNow()
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
	Logf(format string, args ...any)
	Context() context.Context
}

// Cluster is a SAN and its hosts.
type Cluster struct {
	T     TB
	SAN   *san.SAN
	Hosts map[string]*Host
	// Cut reports whether a request between two hosts is dropped, and Lost whether its response is. Both may be nil.
	Cut, Lost Setting[func(from, to, path string) bool]
	// Tamper changes the response to a peer call. It may be nil.
	Tamper Setting[func(path string, answer any) (any, error)]
	// At is called at each Point, and may block or kill the daemon there. It may be nil.
	At Setting[func(ctx context.Context, d *Daemon, p Point)]
	// Fault can fail a call that a command makes to LVM, libvirt, a record or a peer. It may be nil.
	Fault Setting[func(what string) error]
	// Spy observes each hook call. It may be nil.
	Spy Setting[func(host string, call fakevirt.HookCall)]
	// Granted receives the domain XML that a `migrate` hook returns. It may be nil.
	Granted func(host, guest string, xml []byte)
	// Pause is called where several operations may resume at once: after the death of a daemon, or when a hook times
	// out. It may block, and may be nil.
	Pause func(ctx context.Context, what string)
	// Commands connects the commands of a daemon to fakes; nil in a test without commands.
	Commands Setting[func(*Daemon, *deps.Deps)]
	// Inbox receives the notifications of all hosts.
	Inbox Inbox
	// Net transports peer calls. If it is nil, they are delivered directly.
	Net     Setting[Net]
	Options Options

	watch  sync.Mutex
	guests map[string]Guest                      // the watched guests, by name
	runs   map[string]map[string]fakevirt.Change // status files by host and guest
	lives  map[string]life                       // by UUID
	skew   atomic.Int64                          // nanoseconds that the clock runs ahead
}

// Options configures a cluster.
type Options struct {
	Hosts []string
	VGs   []san.VGSpec // default vg_san and the plain vg_plain
	// Memory keeps the journals in memory, which is faster than SQLite, and reads devices from the SAN instead of /sys;
	// see memory.go.
	Memory bool
	// ListWithLVS sets [lvm] listing = "lvs".
	ListWithLVS bool
	// Timeout of one LVM command; default 20 s.
	Timeout time.Duration
	// Patience is how long a hook waits for a daemon that is down or does not respond. With 0, it fails at once if the
	// daemon is down, and waits indefinitely for a slow one.
	Patience time.Duration
	// Lock replaces the guest lock of fakevirt. It may be nil.
	Lock func(host, name string) (unlock func(), err error)
	// Documents replaces the cluster's store of XML documents. It may be nil.
	Documents *fakevirt.Documents
	// IgnoredReboot is passed to fakevirt.Options.
	IgnoredReboot bool
	// Changed observes the changes that fakevirt makes; see fakevirt.Options.
	Changed func(host string, c fakevirt.Change)
	// After replaces time.After in the engines. It may be nil.
	After func(d *Daemon, pause time.Duration) <-chan time.Time
	// Break alters the dependencies of an engine, and Tamper its hook calls, to prove that the tests detect faults.
	// Both may be nil.
	Break  func(d *Daemon, deps *engine.Deps)
	Tamper func(h *Host, call *api.HookCall)
}

// Host is a host with its libvirt and its daemon.
type Host struct {
	Name string
	LVM  *san.Host
	Virt *fakevirt.Host
	// Skew is the offset of the host's wall clock.
	Skew Setting[time.Duration]

	Cluster  *Cluster
	node     Setting[*node.Node]
	Dir      string
	QEMUs    *fakevirt.InProcess
	boot     int
	libvirtd uint64 // start time of its libvirtd
	Log      *lockedBuffer
	Scope    Setting[func(string) bool]
	// LVMTimeout of one LVM command.
	LVMTimeout Setting[time.Duration]
	// Mortal, if not nil, wraps the side effects of the next daemon, so that a test can kill it between them.
	Mortal Mortal
	// Processes contains the run.Process of each live program of `virtlvm run`.
	Processes sync.Map
	// Requester is the PID of the program for which libvirt works, if it is one of those.
	Requester Setting[int]
	// Orphan is an LVM command that has outlived an earlier daemon, or nil.
	Orphan Setting[func() []string]
	// Keys are the settings of the cluster that its virtlvm.toml sets.
	Keys           Setting[config.Values]
	ReservePercent Setting[int64] // of thin volumes
	BreakGlass     atomic.Bool
	Retain         atomic.Bool     // [locks] release = "retain"
	Alone          Setting[string] // why the host has no peers, or ""
	ReportLeftover atomic.Bool     // [migration] leftover = "report"
	// LibvirtFault is the result of the probes, and of the registry's calls to libvirt.
	LibvirtFault Setting[error]
	// DiskFull fails the engine's writes to the journal, as if the reserve were used up too.
	DiskFull atomic.Bool
	// Frozen has the time at which each hung QEMU has stopped answering, by UUID.
	Frozen sync.Map
	// UnansweredPings counts the pings of these QEMUs.
	UnansweredPings atomic.Int32
	// Ungated is set if its libvirt has no lock driver.
	Ungated atomic.Bool
	// OutdatedStatusDir, if set, has the status files that the gate reads, as if libvirt had failed to replace them.
	OutdatedStatusDir Setting[string]
	// Unguarded is set if the host has no watchdog, and GoingDown while it shuts down.
	Unguarded, GoingDown atomic.Bool
	// Release is the commit of an earlier release whose peer protocol it speaks, or "".
	Release Setting[string]
	// AbortJob lets a test intercept the abort of a libvirt job.
	AbortJob      Setting[func(ctx context.Context, uuid string) error]
	AbortBlockJob Setting[func(ctx context.Context, uuid, target string) error]
	// Members lists the members of each VG with unsafe_claims. FenceStatus stands for peers.fence_status.
	Members     map[string][]string
	FenceStatus Setting[func(host string) (bool, error)]
	Programs    programs // what the daemon has run
	Reads       counts   // its direct reads, by part, such as san.PartHeader
	TracedReads counts   // those of commands
	memory      *Memory  // the journal, with Options.Memory
	mu          sync.Mutex
	daemon      *Daemon       // nil while it is down
	up          chan struct{} // closed when the daemon has started
	spool       []api.HookCall

	HidesReasons atomic.Bool            // its release hook gets no reason, as with libvirt before 10.5
	hiddenReason atomic.Pointer[string] // of the last such call
}

// New creates a cluster with the shared VG vg_san, the plain VG vg_plain and running daemons.
func New(t TB, hosts ...string) *Cluster {
	t.Helper()
	c := NewWith(t, Options{Hosts: hosts})
	for _, name := range hosts {
		c.Hosts[name].StartDaemon()
	}
	return c
}

// NewWith creates a cluster whose daemons are not started.
func NewWith(t TB, o Options) *Cluster {
	t.Helper()
	if o.VGs == nil {
		o.VGs = []san.VGSpec{{Name: "vg_san"}, {Name: "vg_plain", LockType: san.LockNone}}
	}
	if o.Documents == nil {
		o.Documents = fakevirt.NewDocuments()
	}
	if o.Timeout == 0 {
		o.Timeout = 20 * time.Second
	}
	c := &Cluster{T: t, Hosts: map[string]*Host{}, Options: o, guests: map[string]Guest{}, runs: map[string]map[string]fakevirt.Change{}}
	c.lives = map[string]life{}
	dir := Scratch(t)
	var err error
	c.SAN, err = san.Create(filepath.Join(dir, "san"), san.Options{Hosts: o.Hosts, VGs: o.VGs, Now: c.Now, Alone: true})
	require.NoError(t, err)
	c.SAN.Now = c.Now
	t.Cleanup(func() { _ = c.SAN.Close() })
	if !o.Memory {
		t.Cleanup(awaitCancelledQueries)
	}
	for _, name := range o.Hosts {
		c.Hosts[name] = c.newHost(name)
	}
	return c
}

// Scratch returns a directory on tmpfs if possible. On a disk, the journals would spend most of the time in fsync.
func Scratch(t TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "virtlvm-cluster-")
	if err != nil {
		dir, err = os.MkdirTemp("", "virtlvm-cluster-")
	}
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// Now is the cluster's clock: real time, moved ahead by Advance.
func (c *Cluster) Now() time.Time { return time.Now().Add(time.Duration(c.skew.Load())) }

// Advance moves the clock ahead.
func (c *Cluster) Advance(d time.Duration) { c.skew.Add(int64(d)) }

func (c *Cluster) newHost(name string) *Host {
	h := &Host{Name: name, Cluster: c, boot: 1, libvirtd: 1, Log: &lockedBuffer{}, up: make(chan struct{})}
	h.LVMTimeout.Set(c.Options.Timeout)
	h.Orphan.Set(func() []string { return nil })
	h.Scope.Set(func(string) bool { return true })
	h.FenceStatus.Set(func(string) (bool, error) { return false, nil })
	h.memory = &Memory{Now: h.Now}
	var err error
	h.LVM, err = c.SAN.Host(name)
	require.NoError(c.T, err)
	h.Dir = h.LVM.Dir()
	h.QEMUs = fakevirt.NewInProcess(filepath.Join(h.Dir, "proc"))
	o := fakevirt.Options{
		Name: name, Dir: h.Dir, Hook: h.Hook, Launcher: h.QEMUs, Documents: c.Options.Documents, IgnoredReboot: c.Options.IgnoredReboot,
	}
	o.LockDriver = h.lockDriver
	if c.Options.Lock != nil {
		o.Lock = func(lock string) (func(), error) { return c.Options.Lock(name, lock) }
	}
	o.Changed = func(change fakevirt.Change) {
		c.changed(name, change)
		if c.Options.Changed != nil {
			c.Options.Changed(name, change)
		}
	}
	h.Virt, err = fakevirt.New(o)
	require.NoError(c.T, err)
	h.AbortJob.Set(h.Virt.AbortJob)
	h.AbortBlockJob.Set(func(_ context.Context, uuid, target string) error {
		c.T.Errorf("%s unexpectedly cancelled the job on disk %s of guest %s", name, target, uuid)
		return nil
	})
	c.T.Cleanup(func() {
		h.StopDaemon()
		if c.T.Failed() {
			c.T.Logf("log of %s:\n%s", name, h.Log.String())
		}
	})
	return h
}

// Now is the host's wall clock.
func (h *Host) Now() time.Time { return h.Cluster.Now().Add(h.Skew.Get()) }

// Engine returns the engine of the running daemon.
func (h *Host) Engine() *Engine {
	d := h.Daemon()
	require.NotNil(h.Cluster.T, d, "the daemon of %s is down", h.Name)
	return d.Engine
}

// Locks is the lock manager of the running daemon.
func (h *Host) Locks() *holders.Locks {
	d := h.Daemon()
	require.NotNil(h.Cluster.T, d, "the daemon of %s is down", h.Name)
	return d.Node.Locks
}

// Node returns the components of the latest daemon, which may be dead.
func (h *Host) Node() *node.Node { return h.node.Get() }

// Store returns the journal of the running daemon.
func (h *Host) Store() *journal.Store { return h.Node().Store }

// Daemon returns the running daemon, or nil.
func (h *Host) Daemon() *Daemon {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.daemon
}

// BootID identifies the current boot of the host.
func (h *Host) BootID() string { return fmt.Sprintf("%s-boot-%d", h.Name, h.boot) }

// uptime is the monotonic clock that the hooks and the daemon share. It starts long after boot.
func (h *Host) uptime() time.Duration { return h.Cluster.Now().Sub(time.Unix(0, 0)) }

// PowerCut kills the daemon and the guests, and drops the local locks. The leases remain until they expire.
func (h *Host) PowerCut() {
	h.StopDaemon()
	h.QEMUs.EndAll()
	require.NoError(h.Cluster.T, h.Virt.LoseUnflushed(""))
	require.NoError(h.Cluster.T, h.LVM.Crash())
	require.NoError(h.Cluster.T, os.RemoveAll(h.Virt.RunDir()))
	h.Cluster.watch.Lock()
	defer h.Cluster.watch.Unlock()
	h.Cluster.cutLives(h.Name)
	delete(h.Cluster.runs, h.Name)
}

// Boot starts the host, its lockspaces and its daemon.
func (h *Host) Boot() {
	h.PowerOn()
	h.StartDaemon()
}

// PowerOn is Boot without the daemon.
func (h *Host) PowerOn() {
	h.boot++
	require.NoError(h.Cluster.T, h.LVM.Reboot())
	require.NoError(h.Cluster.T, os.MkdirAll(h.Virt.RunDir(), 0o750))
	for _, vg := range h.Cluster.Options.VGs {
		require.NoError(h.Cluster.T, h.LVM.LockStart(vg.Name))
	}
}

// RestartLibvirtd is `systemctl restart libvirtd`.
func (h *Host) RestartLibvirtd(ctx context.Context) error {
	h.mu.Lock()
	h.libvirtd++
	h.mu.Unlock()
	return h.Virt.Reconnect(ctx)
}

// Run runs an LVM command on the host, bypassing the daemon.
func (h *Host) Run(argv ...string) (string, error) {
	return h.RunContext(context.Background(), argv...)
}

// RunContext is Run with a context.
func (h *Host) RunContext(ctx context.Context, argv ...string) (string, error) {
	res, err := h.LVM.Runner().Run(ctx, run.Cmd{Name: argv[0], Args: argv[1:]})
	return string(res.Stdout) + string(res.Stderr), err
}

// Mode returns the host's lock on a volume of vg_san: "ex", "sh", "un" or "".
func (h *Host) Mode(lv string) string { return h.LVM.LockMode("vg_san", lv) }

// Mortal wraps the dependencies through which a daemon has side effects.
type Mortal interface {
	Runner(run.Runner) run.Runner
	Journal(env.Journal) env.Journal
}

// lockedBuffer collects the log of a host.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// Disk describes a disk for XML.
type Disk struct {
	Path   string // or LV name in vg_san
	Format string // default raw
	Extra  string // further elements, such as <shareable/>
}

// XML returns a domain document.
func XML(name, uuid string, disks ...Disk) []byte {
	var b strings.Builder
	fmt.Fprintf(&b, "<domain type='qemu'><name>%s</name><uuid>%s</uuid><memory unit='MiB'>48</memory><os>"+
		"<type arch='x86_64' machine='pc'>hvm</type></os><devices>\n", name, uuid)
	for i, d := range disks {
		path, format := d.Path, d.Format
		if !strings.HasPrefix(path, "/") {
			path = "/dev/vg_san/" + path
		}
		if format == "" {
			format = "raw"
		}
		fmt.Fprintf(&b, "<disk type='block' device='disk'><driver name='qemu' type='%s' cache='none'/><source dev='%s'/>"+
			"<target dev='vd%s%c' bus='virtio'/>%s</disk>\n", format, path, strings.Repeat("a", i/26), 'a'+i%26, d.Extra)
	}
	b.WriteString("</devices></domain>")
	return []byte(b.String())
}

// UUID derives a UUID from a number.
func UUID(n int) string { return fmt.Sprintf("11111111-2222-4333-8444-%012d", n) }
