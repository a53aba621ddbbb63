// Package running determines which guests run on this host from libvirt's status files and their processes. It never
// calls libvirt, which may be waiting for the hook.
//
// libvirt keeps one file NAME.xml in /run/libvirt/qemu for every guest that has a QEMU:
//
//	<domstatus state='running' reason='booted' pid='3600'>
//	  <job type='none' async='migration out' phase='perform3' flags='0x101' .../>
//	  <blockjobs active='no'/>
//	  <domain type='kvm' id='5'> <name>vm1</name> <uuid>...</uuid> ...
//
// It writes the file after the hook's `start` and before `started`, replaces it by
// rename whenever something changes, and removes it after `stopped` and before `release`
// (libvirt's qemu_process.c: qemuProcessLaunch, qemuProcessStop).
//
// A guest whose state cannot be interpreted is unknown. It is never treated as gone, because its disks may be in use.
package running

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

// Liveness indicates whether a guest's QEMU process exists.
type Liveness int

// Liveness values. Only Gone permits releasing a guest's volumes.
const (
	Unknown Liveness = iota // cannot be determined; treat as running
	Alive                   // its QEMU exists, even if it is exiting
	Gone                    // no process has its disks open
)

// String returns the name used in messages.
func (l Liveness) String() string {
	switch l {
	case Alive:
		return "alive"
	case Gone:
		return "gone"
	}
	return "unknown"
}

// Guest is a guest that has a status file, or whose QEMU has outlived that file.
type Guest struct {
	Name, UUID string // the UUID in lower case with dashes
	// State and Reason are libvirt's values, such as "paused" and "starting up".
	State, Reason string
	ID            int  // libvirt's, or 0
	KVM           bool // it is not emulated
	PID           int  // of its QEMU; 0 if libvirt reports none
	// Start is the start time of that process in clock ticks since boot, or 0 if it was never confirmed to belong to
	// this guest.
	Start uint64
	Alive Liveness
	Job   Job
	// XML is the whole status document. Observations share it, so never modify it. It can hold secrets: never log it.
	XML []byte
	// DropsCache is set if QEMU drops the host's page cache on migration, so libvirt can migrate disks that use it
	// (capability migration-file-drop-cache).
	DropsCache bool
	// BlockJobs is set while libvirt runs a block job on one of its disks.
	BlockJobs bool
	// Note explains why Alive differs from what the status file suggests.
	Note string

	// seen is the observed start time of process PID if it could belong to this guest, whether confirmed or not.
	seen uint64
}

// Panicked reports whether libvirt has halted the guest because its operating system has crashed.
func (g Guest) Panicked() bool {
	return g.State == "crashed" || g.State == "paused" && g.Reason == "panicked"
}

// PausedByWatchdog reports whether the guest's watchdog has paused it.
func (g Guest) PausedByWatchdog() bool { return g.State == "paused" && g.Reason == "watchdog" }

// Job is libvirt's current job for a guest (virDomainJobObj). The values are libvirt's, and "none" means no job.
type Job struct {
	Type  string // synchronous job: "none", "destroy", "modify", ...
	Async string // asynchronous job: "none", "start", "migration out", "migration in", ...
	Phase string // of the asynchronous job: "", "begin3", "perform3", "prepare", ...
	// Started is the start of the asynchronous job in Unix milliseconds, or 0 if libvirt omits it.
	Started uint64
	// Flags are those of the API call, such as VIR_MIGRATE_LIVE (1).
	Flags uint64
}

// UnknownFile is a status file that cannot be interpreted.
type UnknownFile struct {
	Path   string
	Name   string // guest name, from the file name
	UUID   string // if it could be read
	Reason string // one line for the administrator
}

// Snapshot is one observation of all guests.
type Snapshot struct {
	ByUUID  map[string]Guest
	Unknown []UnknownFile
}

// Liveness returns the liveness of the guest with a UUID and name, either of which may be empty. It is Unknown if an
// UnknownFile matches either.
func (s Snapshot) Liveness(uuid, name string) Liveness {
	for _, u := range s.Unknown {
		if (uuid != "" && u.UUID == uuid) || (name != "" && u.Name == name) {
			return Unknown
		}
	}
	if g, ok := s.ByUUID[uuid]; ok {
		return g.Alive
	}
	if uuid == "" {
		for _, g := range s.ByUUID {
			if g.Name == name {
				return g.Alive
			}
		}
	}
	return Gone
}

// Observer observes the guests of this host. It is safe for concurrent use.
type Observer struct {
	present atomic.Pointer[present]

	dir, proc string
	// fallback is the interval at which Watch signals in the absence of events.
	fallback time.Duration

	mu sync.Mutex
	// last contains the guests of the latest observation that are not known to be gone. A process can outlive its
	// file, and a listing can miss a file that is being replaced.
	last map[string]Guest
	// cachedStatus caches the parsed status files by guest name.
	cachedStatus map[string]cachedStatus
	// watchers are notified when last changes.
	watchers map[chan struct{}]struct{}

	passes passes
}

// New returns an observer of the status files in runDir ("/run/libvirt/qemu") and the processes in procRoot ("/proc").
func New(runDir, procRoot string) *Observer {
	return &Observer{
		dir: runDir, proc: procRoot, fallback: 10 * time.Second,
		last: map[string]Guest{}, cachedStatus: map[string]cachedStatus{}, watchers: map[chan struct{}]struct{}{},
	}
}

// known returns the guests of the latest observation that were not gone.
func (o *Observer) known() map[string]Guest {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.last)
}

// remember stores an observation for the next one and for Watch.
func (o *Observer) remember(s Snapshot) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.last = map[string]Guest{}
	for uuid, g := range s.ByUUID {
		if g.Alive != Gone {
			g.XML = nil
			o.last[uuid] = g
		}
	}
	for w := range o.watchers {
		select {
		case w <- struct{}{}:
		default:
		}
	}
}
