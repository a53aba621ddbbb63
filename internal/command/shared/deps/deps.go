// Package deps is the declaration of a command type, the dependencies of all types, and the constructors of the tools
// that work with them.
package deps

import (
	"context"
	"log/slog"
	"time"

	"golang.org/x/sync/semaphore"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/access"
	"virtlvm/internal/cluster/clocks"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/needs"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/ports"
	"virtlvm/internal/cluster/settings"
	"virtlvm/internal/cluster/trust"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/config"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/uplink"
	"virtlvm/internal/san/lunwatch"
)

// Deps are the dependencies of all command types.
type Deps struct {
	Engine      Engine
	Jobs        jobrun.Jobs
	Virt        Virt
	Guests      lookup.Guests
	Definitions func() ([]*domain.Domain, error)
	Shortcuts   lookup.Shortcuts
	Resolver    *domain.Resolver
	Images      Images
	Peers       api.Caller
	Locks       Locks
	LUNs        LUNs
	Lockspaces  Lockspaces
	Uplinks     *uplink.Reader
	Parsed      *placement.Cache
	Batches     *view.Pool                                   // of the previews of placements and migrations
	Unready     func(ctx context.Context, uuid string) error // see placement.Local
	Unable      func(context.Context) error                  // see placement.Local
	Scanned     func(context.Context) error                  // see placement.Local
	LUNWatch    *lunwatch.Watch
	Host        string
	BootID      string
	Dirs        Dirs
	Virsh       run.Runner // runs virsh commands that are too short for a job
	// NamingTurn admits one command of this host at a time to guestcheck.Names.
	NamingTurn *semaphore.Weighted
	// Turns are those of the definitions on this host.
	Turns *definition.Turns
	// URI is libvirt's address of another host.
	URI func(ctx context.Context, host string) (string, error)
	// TestPorts tests the migration ports between hosts.
	TestPorts func(ctx context.Context, hosts []string) ports.Result
	// BackupsChanged makes this host read the policies and their results again.
	BackupsChanged func()
	// DrainChanged tells the other hosts whether this one is drained.
	DrainChanged func(context.Context)
	// MemoryOvercommit returns the ratio of the memory that guests may have to that of their host. It does no I/O.
	MemoryOvercommit func() float64
	// GoingDown reports whether this host is shutting down.
	GoingDown func() bool
	// ForgetPeer deletes the keys of a removed host.
	ForgetPeer func(ctx context.Context, host string) error
	// Consoles are those that delegates have open on this host.
	Consoles *access.Consoles
	// Needs keeps the secrets and network filters of the registered guests.
	Needs *needs.Keeper
	// Trust keeps the certificates for migrations.
	Trust *trust.Keeper
	// MigrationSettings returns the section [migration] of the configuration.
	MigrationSettings func() config.Migration
	// ZeroFirst reports whether volumes of a volume group are zeroed before they are removed.
	ZeroFirst ZeroRule
	// Settings keeps those of the cluster.
	Settings *settings.Keeper
	Now      func() time.Time
	Clock    clocks.Guard
	Files    *hostfile.FS
	// FileDirs returns the configured directories in which users other than root may read and create image files.
	FileDirs func() []string
	Log      *slog.Logger
	Registry Registry
	// Commands returns this host's command manager, for commands that submit others.
	Commands func() *command.Manager
	// Types is all.Types, which the command packages cannot import.
	Types func(Deps) []Type

	backupGivesWay func(uuid string) bool // see AheadOfBackups
}

// Dirs are the directories that commands use.
type Dirs struct {
	Definitions string // libvirt's, with GUEST.xml
	Metadata    string // libvirt's, with snapshot/GUEST and checkpoint/GUEST
	State       string // virtlvm's state directory
	Run         string // virtlvm's runtime directory
	Receipts    string // virtlvm's; see gueststate.Receipt
	Selftest    string // virtlvm's; exists only during a self-test, whose result is beside it
}
