package node

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/version"
	"virtlvm/internal/cluster/holders"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/status"
	"virtlvm/internal/libvirt/clients"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/san/dlm"
)

func (n *Node) engineDeps() engine.Deps {
	paths := n.Config().Paths
	d := engine.Deps{
		Host: n.Host, BootID: n.BootID, Log: n.Log, Now: n.Now, Uptime: n.Uptime, Settings: n.settings,
		Journal: n.Store, Runner: n.Runner, Alive: run.ProcessAlive, Find: run.FindProcesses, Requested: n.requestedBy,
		Peers: n.Peers, Alone: n.Alone, FenceStatus: n.FenceStatus,
		LVM: n.LVM, Leases: n.Leases, Members: dlm.Reader{Runner: n.Looks, Sys: os.DirFS(paths.Sys)},
		Records:    new(record.Searcher).Search,
		Metadata:   n.Metadata,
		Lockspaces: model.DirLockspaces.Path(paths.RunDir),
		Gate:       gate.StoreIn(paths.RunDir),
		Guests:     n.Guests, Definitions: n.Definitions, SelectDefinitions: n.selectDefinitions, Runs: running.RunsIn(paths.StateDir),
		Disks:          &domain.Walker{Resolver: n.Resolver, Inspector: &domain.Inspector{Runner: n.Looks}},
		Saved:          func(guest string) (bool, error) { return domain.IsSaved(paths.ManagedSave, guest) },
		AwaitOperation: n.Virt.AwaitOperation,
		PingQEMU:       n.Probes.PingQEMU,
		Checkpointed: func(guest string) ([]string, error) {
			return domain.CheckpointedDisks(filepath.Join(paths.ManagedSave, "../checkpoint"), guest, storage.BitmapPrefix)
		},
		Snapshots: func(guest string) (int, error) {
			return domain.CountSnapshots(filepath.Join(paths.ManagedSave, "../snapshot"), guest)
		},
		CheckLUNs:  func(v model.Volume, writes bool) error { return n.LUNWatch.CheckVolume(v, writes) },
		FlushDisks: n.Virt.FlushDisks, Redeclare: n.redeclare, CheckSource: n.checkSource,
		AllowWrites: n.AllowWrites, MayBeSwitching: n.MayBeSwitching, MakeRoom: func(ctx context.Context) { n.Reserve.Open(ctx) },
		Pools: n.Pools, Sources: n.Sources, Unopened: n.unopened,
		AbortJob: n.Virt.AbortJob, SetPaused: n.Virt.SetPaused, AbortBlockJob: n.Virt.AbortBlockJob,
	}
	if n.WrapEngine != nil {
		n.WrapEngine(&d)
	}
	return d
}

// requestedBy is engine.Deps.Requested.
func (n *Node) requestedBy(ctx context.Context, program int, r clients.Request) (bool, error) {
	if n.Registry.Restarting(r.UUID) { // the request is this daemon's, whose connections the finder ignores
		return false, nil
	}
	finder := clients.Finder{Proc: n.Config().Paths.Proc, Self: os.Getpid(), Connected: clients.Connected, After: time.After}
	return finder.MadeBy(ctx, program, r)
}

func (n *Node) newLocks() *holders.Locks {
	e := n.Engine
	return holders.New(holders.Options{
		Catalog: e.Catalog, Scope: e.Scope, Fencing: e.Fencing, Local: e.Reporter, Transfers: e.Transfers,
		Journal: e.Executor, Leases: e.Locks, Peers: n.Peers, Hints: n.Store, Attr: n.LVM.Attr,
		Drained: n.drained, Log: n.Log, Host: n.Host, Version: version.Version, Now: n.Now, Monotonic: n.Monotonic,
	})
}

func (n *Node) drained() bool { return placement.MarkIn(n.Config().Paths.StateDir).Drained() }

func (n *Node) settings() env.Settings {
	cfg := n.Settings.Current()
	return env.Settings{
		Scope:            cfg.Scope.Includes,
		CommandTimeout:   cfg.LVM.Timeout,
		BootWait:         cfg.Boot.Wait,
		LockstartRetry:   cfg.LVM.LockstartRetry,
		ListWithLVS:      cfg.LVM.ListWithLVS,
		JournalKeep:      n.Settings.Retention().Keep,
		IsolateLeftovers: cfg.Migration.Isolate,
		Retain:           cfg.Locks.Retain,
		Claims:           cfg.Claims(),
		Thin:             cfg.Thin,
		BreakGlass: func() bool {
			_, err := os.Stat(cfg.Paths.BreakGlass)
			return err == nil
		},
	}
}

// unopened are the paths that libvirt could not open.
func (n *Node) unopened(ctx context.Context, since time.Time) ([]status.Unopened, error) {
	found, err := rpc.UnopenedSince(ctx, n.Runner, since)
	all := make([]status.Unopened, 0, len(found))
	for _, u := range found {
		all = append(all, status.Unopened(u))
	}
	return all, err
}

// Definitions reads the guests that are defined on this host.
func (n *Node) Definitions() ([]*domain.Domain, error) {
	paths := n.Config().Paths
	all, err := n.defined.Read(paths.Definitions)
	if err != nil {
		return nil, err
	}
	return all, domain.MarkSaved(all, paths.ManagedSave)
}

// selectDefinitions is Definitions for domain.Definitions.Select.
func (n *Node) selectDefinitions(name, uuid string) ([]*domain.Domain, error) {
	paths := n.Config().Paths
	selected, err := n.defined.Select(paths.Definitions, name, uuid)
	if err != nil {
		return nil, err
	}
	return selected, domain.MarkSaved(selected, paths.ManagedSave)
}
