// Package holders reports who holds the locks of lvmlockd across the cluster. It also transfers locks between hosts, selects
// the host for an operation and lists the hosts.
//
// The lease on shared storage is authoritative and takes one read regardless of the number of hosts. Other hosts are
// queried for details that a lease lacks, and when it is unreadable. If a host does not respond, the result is
// unknown, never free. A VG without lvmlockd has no leases, so its members are queried.
//
// The engine of each host decides which volumes it may release and how it acquires them. This package holds no lock
// for longer than the transfer of one volume, and never forces a lock.
package holders

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/peer/hosts"
	"virtlvm/internal/san/lease"
)

// Catalog lists the managed VGs and their volumes.
type Catalog interface {
	ManagedVGs(ctx context.Context, only string) ([]string, error)
	Inventory(ctx context.Context, vg string) ([]model.Volume, error)
	Lookup(ctx context.Context, name string) (model.Volume, error)
}

// Scope describes the managed VGs without running LVM.
type Scope interface {
	KnownVGs() []string
	Retired(vg string, h lease.Host) bool
	Removed(host string) bool
	// Members returns the members of a VG that uses claims, and nil for any other VG.
	Members(vg string) []string
}

// Transfers performs this host's side of a lock transfer.
type Transfers interface {
	ReleaseIdle(context.Context, api.ReleaseRequest) (api.ReleaseAnswer, error)
	Keep(context.Context, api.RetainRequest) error
}

// Local reports the locks of this host.
type Local interface {
	LocksHere(context.Context, api.LocksQuery) (api.LocksAnswer, error)
}

// Journal records an administrator's request.
type Journal interface {
	Record(ctx context.Context, by, kind string, argv []string, vols []model.Volume, do func(context.Context) (string, error)) (api.Command, error)
}

// Leases reads hosts and holders from the lock backend of a VG.
type Leases interface {
	Hosts(ctx context.Context, vg string) (map[int]lease.Host, error)
	Holders(ctx context.Context, v model.Volume) ([]model.Holder, error)
	HoldersAll(ctx context.Context, vg string, vols []model.Volume) (map[string][]model.Holder, error)
	// Source is api.KnownLease or api.KnownPeers.
	Source(vg string) string
}

// Peers reaches the daemons of other hosts. A failed call is an *api.Error.
type Peers interface {
	api.Caller
	// Names lists the other hosts. On error, the list is partial.
	Names(context.Context) ([]string, error)
	// Group adds the limits on concurrency and on the time for each host.
	Group(names []string) hosts.Group
}

// Hints stores the last known holders of volumes.
type Hints interface {
	LockHints(ctx context.Context, vgUUID string) ([]model.LockHint, error)
	ChangeLockHints(ctx context.Context, put []model.LockHint, gone []model.VolumeID) error
}

// Options lists the dependencies and settings of Locks.
type Options struct {
	Catalog   Catalog
	Scope     Scope
	Transfers Transfers
	Local     Local
	Journal   Journal
	Drained   func() bool // whether this host is out of placement; may be nil
	Fencing   interface{ FencedHosts() []model.Fenced }
	Leases    Leases
	Peers     Peers // nil if there are no peers
	Hints     Hints
	// Attr reads the lv_attr of a volume, for display only.
	Attr    func(ctx context.Context, volume string) (string, error)
	Log     *slog.Logger
	Host    string // this host's name among its peers
	Version string // of this daemon
	Now     func() time.Time
	// Monotonic reads CLOCK_MONOTONIC, which sanlock uses.
	Monotonic func() time.Duration
	After     func(time.Duration) <-chan time.Time // default time.After
}

// Locks is the lock manager of one host. It is safe for concurrent use.
type Locks struct {
	Options

	mu    sync.Mutex
	turns map[model.VolumeID]chan struct{} // one transfer of a volume at a time
}

// New returns a lock manager.
func New(o Options) *Locks {
	if o.After == nil {
		o.After = time.After
	}
	return &Locks{Options: o, turns: map[model.VolumeID]chan struct{}{}}
}

// pause waits, or returns ctx's error.
func (l *Locks) pause(ctx context.Context, d time.Duration) error {
	select {
	case <-l.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
