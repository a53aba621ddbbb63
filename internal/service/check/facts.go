package check

import (
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/expiry"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/ports"
	"virtlvm/internal/cluster/settings"
	"virtlvm/internal/engine/status"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lun"
	"virtlvm/internal/san/lvm"
	"virtlvm/internal/san/wdmd"
	"virtlvm/internal/service/discards"
)

// Got is a gathered value or the error that prevented gathering it.
type Got[T any] struct {
	Value T
	Err   error
}

// Facts describes a host. Checks must not modify it.
type Facts struct {
	Alone   bool   // virtlvmd is not running, so holds are unknown
	Host    string // this host's name among its peers
	Now     time.Time
	BootAt  time.Time // boot time according to the current clock
	Scope   []string  // VGs that virtlvm.toml names
	Missing []string  // programs that are not installed

	LVMVersion Got[string]
	LVMConfig  Got[map[string]string]
	KillFound  bool // the program of lvmlockctl_kill_command can be run
	VGs        Got[[]status.Condition]
	// Known has every volume of the managed VGs, internal ones too; Unlocked are VGs that
	// were read without a lock for it.
	Known        Got[map[model.VolumeID]bool]
	Unlocked     []string
	Listings     Listings
	PVs          Got[[]lvm.PV]
	Devices      Got[map[string]lvm.Device] // by dm uuid
	Open         Got[map[string]int]        // by dm uuid
	Activators   []Activator
	LeaseVolumes map[string]int64 // bytes, by VG; only of active ones

	// Claims contains the result of querying each unsafe_claims member, by VG and host. A nil error
	// means that it is reachable and has the same member list.
	Claims map[string]map[string]error
	// Members lists the configured members by VG.
	Members map[string][]string

	Local       Got[lease.Local]
	Lockspaces  Got[[]lease.Lockspace]
	LockdDown   bool
	Sanlock     Got[lease.Daemon]
	SanlockConf map[string]string
	Renewals    map[string]Got[[]lease.Renewal]    // by VG, of started lockspaces
	HostTables  map[string]Got[map[int]lease.Host] // by VG, of started lockspaces
	DiskHosts   map[string]Got[map[int]string]     // by VG, of others whose lease volume is active
	Watchdog    Got[Watchdog]
	Registered  Registered
	Ties        placement.Ties
	Differing   GuestFindings // disks that differ between hosts
	Load        Load
	BootKeys    GuestFindings // the guests that lack current Secure Boot certificates
	Discards    Got[discards.Report]
	AIO         AIO
	DLM         DLM
	Settings    settings.Survey
	Timeouts    Got[expiry.Comparison]
	QEMU        Got[uint64] // version, as libvirt encodes it; 0 if it was not asked
	Paths       Paths
	Ignored     Got[lun.Ignored] // only the physical volumes that this host should use

	Units     Got[map[string]Unit]
	Libvirt   Got[[]Process] // libvirtd and virtqemud
	Hook      Hook
	HookCalls map[int]Got[time.Time] // the last call, by pid of Libvirt
	Gate      Gate
	AppArmor  AppArmor
	SELinux   SELinux
	Pools     Got[[]Pool]

	Guests     []Guest
	Unreadable []string // errors in definitions and status files
	Running    Got[running.Snapshot]
	Keep       time.Duration // journal retention
	Jobs       []BlockJob
	// Ours marks the stale devices (see leftovers) that virtlvm activated.
	Ours map[model.VolumeID]bool

	Peers Got[[]Peer]
	Ports ports.Result // empty except in addPorts

	Status     api.Status
	Sockets    []Socket
	BreakGlass string // path of the break-glass file, or "" if it does not exist
	Config     error  // the error in virtlvm.toml
	Damage     Got[string]
	NoData     bool // there is no database
	Spaces     []Space
	Spool      api.SpoolSummary
}

// Unit is a unit of systemd.
type Unit struct {
	Name    string
	Loaded  bool   // it exists
	Active  string // "active", "inactive", "failed", ...
	Enabled string // "enabled", "disabled", "static", ...; "" if not known
	After   []string
	// Changed is the time of the last start, stop or reload, or zero if unknown. Unlike the ExecReload
	// timestamp, it survives daemon-reload.
	Changed time.Time
}

// Process is a running program.
type Process struct {
	Name  string
	PID   int
	Start uint64    // clock ticks since boot
	Began time.Time // Start according to the current clock
}

// Watchdog is the state of wdmd and the watchdog devices.
type Watchdog struct {
	Daemon  int      // PID of wdmd, or 0 if it is not running
	Open    []string // devices it has open, such as "watchdog0": they are armed
	Devices []wdmd.Device
}

// Socket is a socket of virtlvmd.
type Socket struct {
	Path string
	Mode string // expected mode, such as "0660"
	Bad  string // the problem, or ""
}

// Space is the free space in a directory's file system.
type Space struct {
	Path  string
	Free  uint64 // bytes for root
	Files uint64 // free inodes; the maximum value if unlimited
	Err   error
}

// Peer is another host.
type Peer struct {
	Name, URL string
	Asked     bool // if false, the following fields are unset
	Version   api.Version
	Err       error // connection or protocol error
}
