package check

import (
	"context"
	"io/fs"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/cluster/expiry"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/ports"
	"virtlvm/internal/cluster/settings"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/status"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/peer"
	"virtlvm/internal/peer/hosts"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lun"
	"virtlvm/internal/san/lvm"
	"virtlvm/internal/service/discards"
)

// LVM queries LVM and device-mapper.
type LVM interface {
	Version(context.Context) (string, error)
	Config(ctx context.Context, names ...string) (map[string]string, error)
	PVs(context.Context) ([]lvm.PV, error)
	Known(ctx context.Context, vgs ...string) (all map[model.VolumeID]bool, unlocked []string, err error)
	Devices() (map[string]lvm.Device, error)
	OpenCounts(context.Context) (map[string]int, error)
}

// Leases queries lvmlockd and sanlock.
type Leases interface {
	Local(context.Context) (lease.Local, error)
	Lockspaces(context.Context) (all []lease.Lockspace, down bool, err error)
	Daemon(context.Context) (lease.Daemon, error)
	Renewals(ctx context.Context, vg string) ([]lease.Renewal, error)
	Hosts(ctx context.Context, vg string) (map[int]lease.Host, error)
	DiskHosts(ctx context.Context, vg string) (map[int]string, error)
}

// Engine is the part of the engine that the checks use.
type Engine interface {
	Conditions(context.Context) ([]status.Condition, error)
	Status(context.Context) api.Status
	AskMembers(ctx context.Context, vg string) map[string]error
	Repair(ctx context.Context, r activation.Repair, by string, verify func(context.Context) error) (api.Command, error)
}

// Guests observes the running guests.
type Guests interface {
	Observe() (running.Snapshot, error)
}

// Resolver maps disk sources to logical volumes.
type Resolver interface {
	Resolve(domain.Source) (domain.Ref, bool, error)
}

// Peers are the other hosts.
type Peers interface {
	List(context.Context) ([]api.Peer, error)
	Probe(ctx context.Context, name string) (peer.Report, error)
	Group(names []string) hosts.Group
}

// Journal reads the database concurrently with its writer.
type Journal interface {
	Damage(context.Context) (string, error)
	LastHook(ctx context.Context, bootID string, pid int, start uint64) (time.Time, error)
	Activated(ctx context.Context, id model.VolumeID) (bool, error)
	Close() error
}

// Sources are the inputs of a Checker.
type Sources struct {
	LVM      LVM
	Leases   Leases
	Engine   Engine
	Guests   Guests
	Resolver Resolver
	Peers    Peers
	Runner   run.Runner
	// Journal opens the database; fs.ErrNotExist: there is none.
	Journal func() (Journal, error)

	Root, Proc, Sys fs.FS // the file system, /proc and /sys
	// Have reports whether a program is installed.
	Have func(program string) bool
	// Stat returns the file information of a socket.
	Stat func(path string) (fs.FileInfo, error)
	// Version queries virtlvmd on a socket. On the peer socket it acts as a peer.
	Version func(ctx context.Context, socket string) error
	// ProbeGate reports whether the gate is what answers libvirt's lockd driver.
	ProbeGate func(context.Context) (bool, error)
	// Space returns the free space in a directory's file system.
	Space func(path string) Space
	// Label is the SELinux context of a file, given without the leading slash.
	Label func(path string) (string, error)

	Alone    bool // virtlvmd is not running
	Host     string
	BootID   string
	Now      func() time.Time
	Pause    func() // waits between two observations; if nil, only one is made
	Uptime   func() time.Duration
	Scope    func() []string            // VGs that the configuration names
	Members  func() map[string][]string // of VGs with unsafe_claims; nil: there are none
	Keep     func() time.Duration       // journal retention
	Config   func() error               // validates the configuration file
	RunDir   string
	StateDir string
	// BreakGlass returns the path of the break-glass file, or "" if it does not exist.
	BreakGlass func() string
	Spool      func() api.SpoolSummary
	// Differing describes the guests whose disks differ between hosts. It is optional.
	Differing func(context.Context) []*alarm.Problem
	// Untuned describes the disks that lack settings, and Transport checks the section [migration]. They are optional.
	Untuned   func(context.Context) GuestFindings
	Transport func(context.Context) Transport
	// BootKeys describes the guests that lack current Secure Boot certificates. It is optional.
	BootKeys func(context.Context) GuestFindings
	// Ignored finds the storage whose driver LVM does not know, and InScope selects the VGs that virtlvm manages. They are optional.
	Ignored func(context.Context) (lun.Ignored, error)
	InScope func(vg string) bool
	// Ports tests the migration ports between hosts. It is optional.
	Ports func(ctx context.Context, hosts []string) ports.Result
	// Timeouts compares the watchdog timeouts of the hosts, and QEMUVersion asks libvirt. They are optional.
	Timeouts    func(context.Context) (expiry.Comparison, error)
	QEMUVersion func(context.Context) (uint64, error)
	// Discards finds the guests with harmful discard settings, and RunningDiscards those that deserve an alarm. They are optional.
	Discards, RunningDiscards func(context.Context) (discards.Report, error)
	// Settings compares the settings of the hosts. It is optional.
	Settings func(context.Context) settings.Survey
	// Ties compares the hardware of the hosts. It is optional.
	Ties func(context.Context) placement.Ties
	// Metadata is the daemon's reader of VG metadata. It is optional, and ListsWithLVS is required with it.
	Metadata     Metadata
	ListsWithLVS func() bool
	// Registered audits the registered guests. It is optional.
	Registered func(context.Context) (guests int, warnings []string)
}
