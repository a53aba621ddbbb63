// Package engine wires the components that decide which volumes this host needs and make it so, and runs their
// reconciliation loop. Requests and observed guests change holds; volumes then follow their holds. ARCHITECTURE.md
// describes the layers.
package engine

import (
	"context"
	"log/slog"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/growth"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/layers"
	"virtlvm/internal/engine/lifecycle"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/engine/migration"
	"virtlvm/internal/engine/pool"
	"virtlvm/internal/engine/status"
	"virtlvm/internal/engine/volume"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/libvirt/running"
)

// Deps are the engine's external dependencies.
type Deps struct {
	Journal env.Journal
	Peers   api.Caller // nil on a host without peers
	// Alone returns the reason, if any, why no other host could receive a guest. It is optional.
	Alone  func(context.Context) string
	LVM    env.LVM
	Leases env.Leases
	// Metadata is optional. Without it, each listing runs lvs.
	Metadata env.Metadata
	// Members is needed only for VGs that use dlm.
	Members env.Members
	Guests  env.Guests
	Disks   *domain.Walker // finds the volumes of a guest's disks
	// Definitions reads the guests that are defined on this host, running or not.
	Definitions func() ([]*domain.Domain, error)
	// SelectDefinitions reads at least those with a name or a UUID, and the unreadable ones.
	SelectDefinitions func(name, uuid string) ([]*domain.Domain, error)
	Runs              running.Runs
	Gate              gate.Store
	Records           volume.RecordSearch
	Lockspaces        string // directory of the activation.LockspaceHistory
	// Saved reports whether a guest has a managed save image.
	Saved  func(guest string) (bool, error)
	Runner run.Runner // runs the commands that change state
	Log    *slog.Logger

	Host   string // this host's name
	BootID string
	Now    func() time.Time
	Uptime func() time.Duration                 // since boot
	Alive  func(pid int, start uint64) bool     // whether a process still exists
	Find   func(argv []string) []run.Process    // processes that run a command line
	After  func(time.Duration) <-chan time.Time // default time.After
	// Requested tells the guests that a program of `virtlvm run` starts from those that somebody else starts.
	Requested activation.RequestedFunc
	// Branch is optional; see env.Env.
	Branch  func(ctx context.Context, what string) context.Context
	Resumed func(context.Context) // see env.Env
	// Unopened returns the missing paths that libvirt failed to open, newest first. It is optional.
	Unopened func(ctx context.Context, since time.Time) ([]status.Unopened, error)
	// AbortJob cancels the current job of a guest, such as a migration.
	AbortJob func(ctx context.Context, uuid string) error
	// SetPaused suspends or resumes a guest.
	SetPaused func(ctx context.Context, uuid string, paused bool) error
	// Sources resumes or destroys the source domain of a failed migration.
	Sources migration.Libvirt
	// AbortBlockJob cancels the block job on a disk of a guest.
	AbortBlockJob func(ctx context.Context, uuid, target string) error
	// AwaitOperation returns once libvirt has finished its current synchronous operation on a guest.
	AwaitOperation func(ctx context.Context, uuid string) error
	// PingQEMU fails unless the QEMU of a guest answers.
	PingQEMU func(ctx context.Context, uuid string) error
	// Checkpointed returns the disks of a guest for which virtlvm has defined a checkpoint in libvirt.
	Checkpointed func(guest string) ([]string, error)
	// AllowWrites lets a confined guest write one of its backing images. It is optional.
	AllowWrites func(ctx context.Context, uuid, path string) error
	// MayBeSwitching is described in layers.Guard.
	MayBeSwitching func(guest string) bool
	// MakeRoom frees reserved space for the journal if its disk is full. It is optional.
	MakeRoom func(context.Context)
	// FlushDisks and Redeclare are described in layers.Links.
	FlushDisks func(ctx context.Context, uuid string) error
	Redeclare  layers.Redeclarer
	// CheckLUNs fails if a volume is on a LUN that this host cannot use.
	CheckLUNs func(v model.Volume, writes bool) error
	// CheckSource fails unless a guest can start here with a volume that is still being imported.
	CheckSource func(context.Context, model.Volume) error
	// Snapshots counts the libvirt snapshots of a guest.
	Snapshots func(guest string) (int, error)
	// Pools is libvirt's storage driver. It is optional.
	Pools pool.Libvirt
	// FenceStatus runs the site's check of whether a host is powered off. It is optional.
	FenceStatus func(ctx context.Context, host string) (off bool, err error)

	Settings func() env.Settings // read at each use, so that a reload takes effect
}

// Engine contains the components of one host. All of them are safe for concurrent use.
type Engine struct {
	*env.Env
	Journal       env.Journal
	Gate          gate.Store
	Signals       *env.Signals
	Holds         *hold.Table
	Health        *health.Board
	Activity      *executor.Activity
	Queues        *executor.Queues
	Executor      *executor.Executor
	Remote        *executor.Remote
	Scope         *locking.Scope
	Fencing       *locking.Fencing
	ClaimBackend  *locking.ClaimBackend
	Sanlock       *locking.Sanlock
	Locks         *locking.Locks
	Cluster       *locking.Cluster
	Contention    *locking.Contention
	Observer      *inventory.Observer
	Boot          *inventory.Boot
	Catalog       *inventory.Catalog
	Resolver      *inventory.Resolver
	History       *handoff.History
	Layers        *layers.Guard
	Links         *layers.Links
	Verifier      *activation.Verifier
	Protocols     *activation.Protocols
	LockdProtocol *activation.LockdProtocol
	Reconciler    *activation.Reconciler
	Acquirer      *activation.Acquirer
	ClaimProtocol *activation.ClaimProtocol
	Commands      *activation.Commands
	Operator      *activation.Operator
	Processes     *activation.Processes
	Transfers     *activation.Transfers
	Lockspaces    *activation.Lockspaces
	Recovery      *activation.Recovery
	Publisher     *pool.Publisher
	Collector     *pool.Collector
	Tracker       *lifecycle.Tracker
	JobGuard      *lifecycle.JobGuard
	Adopter       *lifecycle.Adopter
	Preflight     *migration.Preflight
	Destination   *migration.Destination
	Monitor       *migration.Monitor
	Source        *migration.Source
	Responder     *migration.Responder
	Hooks         *lifecycle.Hooks
	Inspector     *volume.Inspector
	Editor        *volume.Editor
	Drift         *status.Drift
	Reporter      *status.Reporter
	Extender      *growth.Extender

	subscribers []func(context.Context, running.Snapshot) // see OnGuests
}

// New wires the components, each after its dependencies. Call Connect and Load before using them.
func New(d Deps) *Engine {
	if d.After == nil {
		d.After = time.After
	}
	if d.Branch == nil {
		d.Branch = func(ctx context.Context, _ string) context.Context { return ctx }
	}
	if d.AllowWrites == nil {
		d.AllowWrites = func(context.Context, string, string) error { return nil }
	}
	if d.Alone == nil {
		d.Alone = func(context.Context) string { return "" }
	}
	if d.MakeRoom == nil {
		d.MakeRoom = func(context.Context) {}
	}
	e := &Engine{Journal: d.Journal, Gate: d.Gate, Signals: env.NewSignals(), Activity: executor.NewActivity()}
	e.Env = &env.Env{Host: d.Host, BootID: d.BootID, Log: d.Log, Now: d.Now, Uptime: d.Uptime, After: d.After, Branch: d.Branch, Resumed: d.Resumed, Settings: d.Settings}
	e.Holds = hold.NewTable(e.Env, d.Journal)
	e.Health = health.NewBoard(e.Env)
	e.wireLocking(d)
	e.wireInventory(d)
	e.wireActivation(d)
	e.wirePools(d)
	e.wireGuests(d)
	e.wireVolumes(d)
	e.wireLinks(d)
	return e
}

func (e *Engine) wireLocking(d Deps) {
	e.Queues = executor.NewQueues(executor.QueuesDeps{Env: e.Env, Signals: e.Signals})
	e.Executor = executor.NewExecutor(executor.Deps{
		Env: e.Env, Signals: e.Signals, Holds: e.Holds, Health: e.Health, Activity: e.Activity,
		Queues: e.Queues, Journal: d.Journal, Runner: d.Runner, Alive: d.Alive, Find: d.Find,
	})
	e.Remote = &executor.Remote{Env: e.Env, Peers: d.Peers}
	e.Scope = locking.NewScope(locking.ScopeDeps{Env: e.Env})
	e.Fencing = locking.NewFencing(locking.FencingDeps{
		Env: e.Env, Signals: e.Signals, Health: e.Health, Executor: e.Executor, Remote: e.Remote,
		Journal: d.Journal, FenceStatus: d.FenceStatus,
	})
	e.ClaimBackend = &locking.ClaimBackend{
		Env: e.Env, Holds: e.Holds, Queues: e.Queues, Executor: e.Executor, Remote: e.Remote,
		Scope: e.Scope, Fencing: e.Fencing, LVM: d.LVM,
	}
	e.Sanlock = &locking.Sanlock{Leases: d.Leases}
	e.Locks = &locking.Locks{
		Env: e.Env, Scope: e.Scope, ClaimBackend: e.ClaimBackend, Sanlock: e.Sanlock,
		DLM: &locking.DLM{Env: e.Env, Remote: e.Remote, Members: d.Members, Leases: d.Leases},
	}
	e.Cluster = &locking.Cluster{Env: e.Env, Health: e.Health, Scope: e.Scope, Fencing: e.Fencing, Locks: e.Locks}
	e.Contention = &locking.Contention{Env: e.Env, Health: e.Health, Remote: e.Remote, Scope: e.Scope, Locks: e.Locks, Leases: d.Leases}
	e.Executor.Explain = e.Contention.Explain
}

func (e *Engine) wireInventory(d Deps) {
	e.Observer = inventory.NewObserver(inventory.ObserverDeps{
		Env: e.Env, Health: e.Health, Queues: e.Queues, ClaimBackend: e.ClaimBackend, LVM: d.LVM,
		Leases: d.Leases,
	})
	e.Boot = &inventory.Boot{Env: e.Env, Observer: e.Observer}
	e.Catalog = inventory.NewCatalog(inventory.CatalogDeps{
		Env: e.Env, Signals: e.Signals, Health: e.Health, Queues: e.Queues,
		Scope: e.Scope, Contention: e.Contention, Observer: e.Observer, LVM: d.LVM, Metadata: d.Metadata,
	})
	e.Resolver = &inventory.Resolver{
		Env: e.Env, Scope: e.Scope, Locks: e.Locks, Boot: e.Boot, Catalog: e.Catalog,
		LVM: d.LVM, Disks: d.Disks,
	}
	e.Layers = &layers.Guard{
		Env: e.Env, Signals: e.Signals, Holds: e.Holds, Health: e.Health, Resolver: e.Resolver,
		Guests: d.Guests, Definitions: d.Definitions, MayBeSwitching: d.MayBeSwitching, PingQEMU: d.PingQEMU,
	}
	e.History = handoff.NewHistory(handoff.HistoryDeps{
		Env: e.Env, Holds: e.Holds, Executor: e.Executor, Remote: e.Remote, Observer: e.Observer,
		Journal: d.Journal, Guests: d.Guests, Runs: d.Runs,
	})
}

func (e *Engine) wireActivation(d Deps) {
	e.Verifier = &activation.Verifier{
		Env: e.Env, Holds: e.Holds, Executor: e.Executor, Locks: e.Locks, Observer: e.Observer,
		LVM: d.LVM,
	}
	e.Protocols = &activation.Protocols{Locks: e.Locks}
	e.Reconciler = &activation.Reconciler{
		Env: e.Env, Holds: e.Holds, Health: e.Health, Queues: e.Queues, Executor: e.Executor,
		Locks: e.Locks, Observer: e.Observer, Catalog: e.Catalog, History: e.History, Verifier: e.Verifier,
		Protocols: e.Protocols, LVM: d.LVM,
	}
	e.Acquirer = &activation.Acquirer{
		Env: e.Env, Signals: e.Signals, Holds: e.Holds, Queues: e.Queues, Remote: e.Remote,
		Locks: e.Locks, Boot: e.Boot, Catalog: e.Catalog, Resolver: e.Resolver, Verifier: e.Verifier,
		Protocols: e.Protocols, Reconciler: e.Reconciler, Requested: d.Requested,
	}
	e.ClaimProtocol = activation.NewClaimProtocol(activation.ClaimProtocolDeps{
		Env: e.Env, Holds: e.Holds, Health: e.Health, Queues: e.Queues, Executor: e.Executor,
		ClaimBackend: e.ClaimBackend, Observer: e.Observer, Boot: e.Boot, Verifier: e.Verifier, Reconciler: e.Reconciler,
		Acquirer: e.Acquirer,
	})
	e.LockdProtocol = &activation.LockdProtocol{
		Env: e.Env, Holds: e.Holds, Health: e.Health, Queues: e.Queues, Executor: e.Executor,
		Locks: e.Locks, Observer: e.Observer, Catalog: e.Catalog, Verifier: e.Verifier, Reconciler: e.Reconciler,
		Acquirer: e.Acquirer,
	}
	e.Protocols.Lockd = e.LockdProtocol
	e.Protocols.Claims = e.ClaimProtocol
	e.Commands = &activation.Commands{
		Signals: e.Signals, Holds: e.Holds, Locks: e.Locks, Observer: e.Observer, Catalog: e.Catalog,
		Verifier: e.Verifier, Reconciler: e.Reconciler, Acquirer: e.Acquirer, Layers: e.Layers,
	}
	e.Operator = &activation.Operator{
		Env: e.Env, Signals: e.Signals, Holds: e.Holds, Queues: e.Queues, Executor: e.Executor,
		Locks: e.Locks, Observer: e.Observer, Catalog: e.Catalog, Reconciler: e.Reconciler, Acquirer: e.Acquirer,
		Journal: d.Journal, Layers: e.Layers,
	}
	e.Transfers = &activation.Transfers{
		Env: e.Env, Holds: e.Holds, Queues: e.Queues, Executor: e.Executor, Observer: e.Observer,
		Catalog: e.Catalog, Verifier: e.Verifier, Reconciler: e.Reconciler, Acquirer: e.Acquirer,
	}
	e.Lockspaces = &activation.Lockspaces{
		Env: e.Env, Signals: e.Signals, Health: e.Health, Queues: e.Queues, Executor: e.Executor,
		Scope: e.Scope, Cluster: e.Cluster, Observer: e.Observer, Catalog: e.Catalog,
		History: &activation.LockspaceHistory{Dir: d.Lockspaces}, Joined: make(env.Flag, 1),
	}
	e.Recovery = &activation.Recovery{Env: e.Env, Holds: e.Holds, Executor: e.Executor, Observer: e.Observer, Journal: d.Journal}
}

func (e *Engine) wireLinks(d Deps) {
	e.Links = &layers.Links{
		Env: e.Env, Signals: e.Signals, Holds: e.Holds, Health: e.Health, Resolver: e.Resolver, Guests: d.Guests,
		NewScanner: e.Inspector.PassiveScanner, SetTags: e.Editor.ChangeTags, FlushDisks: d.FlushDisks, Redeclare: d.Redeclare,
		CheckFree: e.Contention.CheckFree,
	}
	e.Adopter.Links = e.Links
	e.Commands.Links = e.Links
	e.Operator.Links = e.Links
	e.Processes.Links = e.Links
}

func (e *Engine) wirePools(d Deps) {
	e.Publisher = &pool.Publisher{Env: e.Env, Holds: e.Holds, Queues: e.Queues, Disks: d.Disks, Libvirt: d.Pools}
	e.Collector = &pool.Collector{Env: e.Env, Signals: e.Signals, Holds: e.Holds, Scope: e.Scope, Transfers: e.Transfers, LVM: d.LVM}
}

func (e *Engine) wireGuests(d Deps) {
	e.Tracker = lifecycle.NewTracker(lifecycle.TrackerDeps{
		Env: e.Env, Signals: e.Signals, Holds: e.Holds, Health: e.Health, Locks: e.Locks,
		History: e.History, Reconciler: e.Reconciler, Guests: d.Guests, Runs: d.Runs, Alive: d.Alive, Layers: e.Layers,
	})
	e.Inspector = &volume.Inspector{
		Env: e.Env, Signals: e.Signals, Holds: e.Holds, Executor: e.Executor, Remote: e.Remote,
		Cluster: e.Cluster, Catalog: e.Catalog, Commands: e.Commands, LVM: d.LVM, Guests: d.Guests,
		Disks: d.Disks, Definitions: d.Definitions, Records: d.Records, Searches: &volume.Searches{},
	}
	e.JobGuard = lifecycle.NewJobGuard(lifecycle.JobGuardDeps{
		Env: e.Env, Signals: e.Signals, Holds: e.Holds, Health: e.Health, Executor: e.Executor,
		Scope: e.Scope, Observer: e.Observer, Catalog: e.Catalog, Resolver: e.Resolver, Protocols: e.Protocols,
		Reconciler: e.Reconciler, Tracker: e.Tracker, Journal: d.Journal, Guests: d.Guests, Disks: d.Disks,
		AbortJob: d.AbortJob, AbortBlockJob: d.AbortBlockJob, CheckNotBacking: e.Inspector.CheckNotBacking,
	})
	e.Adopter = &lifecycle.Adopter{
		Env: e.Env, Signals: e.Signals, Holds: e.Holds, Health: e.Health, Locks: e.Locks,
		Observer: e.Observer, Resolver: e.Resolver, Reconciler: e.Reconciler, Tracker: e.Tracker, JobGuard: e.JobGuard,
		LVM: d.LVM, Layers: e.Layers,
		Gate: d.Gate, AllowWrites: d.AllowWrites,
		Acquirer: e.Acquirer, AwaitOperation: d.AwaitOperation, Checkpointed: d.Checkpointed, CheckNotInSnapshot: e.Inspector.CheckNotInSnapshot,
	}
	e.Preflight = &migration.Preflight{
		Env: e.Env, Holds: e.Holds, Health: e.Health, Catalog: e.Catalog, Tracker: e.Tracker,
		Layers: e.Layers, Alone: d.Alone, Disks: d.Disks, Snapshots: d.Snapshots,
	}
	e.Destination = migration.NewDestination(migration.DestinationDeps{
		Env: e.Env, Signals: e.Signals, Holds: e.Holds, Remote: e.Remote, Locks: e.Locks,
		Cluster: e.Cluster, Observer: e.Observer, Catalog: e.Catalog, Resolver: e.Resolver, History: e.History,
		Reconciler: e.Reconciler, Acquirer: e.Acquirer, Tracker: e.Tracker, Guests: d.Guests, Saved: d.Saved, Gate: d.Gate,
		CheckLUNs: d.CheckLUNs,
	})
	e.Monitor = &migration.Monitor{
		Env: e.Env, Signals: e.Signals, Holds: e.Holds, Health: e.Health, Queues: e.Queues,
		Executor: e.Executor, Remote: e.Remote, Fencing: e.Fencing, Cluster: e.Cluster, Contention: e.Contention, History: e.History,
		Verifier: e.Verifier, Protocols: e.Protocols, Acquirer: e.Acquirer, Destination: e.Destination, Journal: d.Journal,
		Guests: d.Guests, Runs: d.Runs, AbortJob: d.AbortJob, SetPaused: d.SetPaused,
		Observer: e.Observer, Catalog: e.Catalog, LVM: d.LVM, Gate: d.Gate, Libvirt: d.Sources,
	}
	e.Extender = &growth.Extender{
		Env: e.Env, Holds: e.Holds, Executor: e.Executor, Remote: e.Remote, Scope: e.Scope, Catalog: e.Catalog, LVM: d.LVM, Guests: d.Guests,
	}
	e.Source = &migration.Source{
		Env: e.Env, Holds: e.Holds, Executor: e.Executor, Observer: e.Observer, Catalog: e.Catalog,
		History: e.History, Protocols: e.Protocols, Reconciler: e.Reconciler, Acquirer: e.Acquirer, Tracker: e.Tracker,
		Adopter: e.Adopter, Preflight: e.Preflight, Monitor: e.Monitor, Guests: d.Guests, Extender: e.Extender, Gate: d.Gate,
	}
	e.Responder = &migration.Responder{
		Env: e.Env, Signals: e.Signals, Holds: e.Holds, Executor: e.Executor, History: e.History,
		Guests: d.Guests, Definitions: d.SelectDefinitions, Gate: d.Gate, Runs: d.Runs,
	}
	e.Hooks = &lifecycle.Hooks{
		Env: e.Env, Adopter: e.Adopter, Signals: e.Signals, Holds: e.Holds, Observer: e.Observer, Resolver: e.Resolver,
		History: e.History, Reconciler: e.Reconciler, Acquirer: e.Acquirer, Tracker: e.Tracker, Migrations: e.Destination,
		Journal: d.Journal, Guests: d.Guests, Disks: d.Disks, Saved: d.Saved, Runs: d.Runs, Publisher: e.Publisher, MakeRoom: d.MakeRoom,
		CheckSource: d.CheckSource,
	}
}

func (e *Engine) wireVolumes(d Deps) {
	e.Editor = &volume.Editor{
		Env: e.Env, Signals: e.Signals, Holds: e.Holds, Queues: e.Queues, Executor: e.Executor,
		Scope: e.Scope, Observer: e.Observer, Catalog: e.Catalog, Verifier: e.Verifier, Commands: e.Commands,
		Inspector: e.Inspector,
	}
	// These components are below the Inspector and the Editor, which use them in turn.
	e.Transfers.CheckLockable = e.Inspector.CheckLockable
	e.Operator.CheckLockable = e.Inspector.CheckLockable
	e.Operator.Outdated = e.Inspector.Outdated
	e.Layers.Sources = e.Inspector.PassiveSources
	e.Layers.Retag = e.Editor.ChangeAllTags
	e.Layers.Blank = e.Inspector.Blank
	e.Monitor.SetTags = e.Editor.ChangeTags
	e.Destination.RemoveMark = e.Monitor.RemoveMark
	e.Processes = &activation.Processes{
		Signals: e.Signals, Holds: e.Holds, Health: e.Health, Executor: e.Executor, Resolver: e.Resolver,
		Verifier: e.Verifier, Reconciler: e.Reconciler, Acquirer: e.Acquirer, Selector: e.Inspector, Alive: d.Alive,
		Publish: e.Publisher.Publish, Layers: e.Layers,
	}
	e.Drift = &status.Drift{
		Env: e.Env, Signals: e.Signals, Holds: e.Holds, Health: e.Health, Activity: e.Activity,
		Scope: e.Scope, Observer: e.Observer, LVM: d.LVM, Scanning: make(chan struct{}, 1),
	}
	e.Reconciler.BeforeRepair = e.Drift.BeforeRepair
	e.Reporter = &status.Reporter{
		Contention: e.Contention,
		Env:        e.Env, Signals: e.Signals, Holds: e.Holds, Health: e.Health, Queues: e.Queues,
		Executor: e.Executor, Scope: e.Scope, Locks: e.Locks, Observer: e.Observer, Catalog: e.Catalog,
		Preflight: e.Preflight, Inspector: e.Inspector, Started: d.Now(), Journal: d.Journal, LVM: d.LVM,
		Guests: d.Guests, Disks: d.Disks, Unopened: d.Unopened, Tracker: e.Tracker,
	}
}
