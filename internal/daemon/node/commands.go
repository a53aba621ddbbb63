package node

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/all"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/config"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/san/lun"
	"virtlvm/internal/service/crash"
)

// Commands returns the command manager.
func (n *Node) Commands() *command.Manager { return n.commands.Load() }

// RenewCommands creates the command manager. A simulation calls it again, with other options, instead of a restart.
func (n *Node) RenewCommands(change func(*command.Options)) {
	d := n.Deps()
	o := command.Options{
		Journal: n.Store, Peers: n.Peers, Hosts: lockspaces{n.Engine.Cluster}, Kinds: all.All(d),
		Holds: jobrun.Holds{Engine: d.Engine, Jobs: d.Jobs}, Crashes: n.crashes().During, Reserve: n.reserveForCommand,
		AwaitJob: jobrun.Awaiter(d.Jobs), Permit: all.Delegates{Deps: d}.Permit,
		Host: n.Host, BootID: n.BootID, Log: n.Log, Now: n.Now, Interval: n.Config().Reconcile.Interval,
	}
	change(&o)
	n.commands.Store(command.New(o))
}

// Deps returns the dependencies of the command types.
func (n *Node) Deps() deps.Deps {
	d := n.UnwrappedDeps()
	if n.WrapCommands != nil {
		n.WrapCommands(&d)
	}
	return d
}

// UnwrappedDeps is Deps without WrapCommands.
func (n *Node) UnwrappedDeps() deps.Deps {
	paths := n.Config().Paths
	return deps.Deps{
		Host: n.Host, BootID: n.BootID, Log: n.Log, Now: n.Now, Clock: n.clock(),
		ZeroFirst:         n.Settings.ZeroFirst,
		Settings:          n.Settings,
		MigrationSettings: func() config.Migration { return n.Config().Migration },
		FileDirs:          func() []string { return n.Config().Volumes.SnapshotDirs },
		Engine:            commandAPI(n.Engine), Lockspaces: n.Engine.Lockspaces, Locks: n.Locks, Registry: n.Registry, Commands: n.Commands,
		Virt: n.Virt, Virsh: n.Runner, Guests: n.Guests, Definitions: n.Definitions, Resolver: n.Resolver,
		Shortcuts: lookup.Shortcuts{Observe: n.Guests.ObserveGuest, Definitions: n.selectDefinitions},
		Jobs:      n.Jobs, Files: n.Files(), LUNs: lun.Host{Runner: n.Runner, Root: paths.Root},
		Images: qemuimg.Tool{
			Inspector: &domain.Inspector{Runner: n.Runner}, Runner: n.Runner, QEMUVersion: n.QEMUVersion, OpenVolume: qemuimg.OpenDevice,
		},
		Peers: n.Peers, URI: n.URI, ForgetPeer: n.forgetPeer, Trust: n.Trust, TestPorts: n.Ports().Test, Types: all.Types,
		LUNWatch: n.LUNWatch, Scanned: n.scanned, Unable: func(ctx context.Context) error { return n.Supervisor.Unable(ctx) },
		Uplinks: n.Uplinks, Parsed: &n.parsed, Unready: n.unready, GoingDown: n.GoingDown, BackupsChanged: func() { n.Backups().Wake() },
		MemoryOvercommit: n.MemoryOvercommit, Needs: n.Needs,

		NamingTurn:   n.naming,
		Turns:        &n.turns,
		Batches:      &n.batches,
		Consoles:     &n.consoles,
		DrainChanged: func(ctx context.Context) { n.Alarms.AnnounceDrain(ctx) },
		Dirs: deps.Dirs{
			Definitions: paths.Definitions,
			Metadata:    filepath.Join(paths.ManagedSave, ".."),
			State:       paths.StateDir,
			Run:         paths.RunDir,
			Receipts:    model.DirStateReceipts.Path(paths.StateDir),
			Selftest:    model.DirSelftest.Path(paths.StateDir),
		},
	}
}

func (n *Node) crashes() crash.Finder {
	return crash.Finder{Host: n.Host, Root: n.Config().Paths.Root, Observe: n.Guests.ObserveGuest, Peers: n.Peers}
}

// lockspaces tells from sanlock whether another host is dead.
type lockspaces struct{ cluster *locking.Cluster }

// Generation implements command.Hosts: "VG=GENERATION" of each lockspace that the host is in.
func (l lockspaces) Generation(ctx context.Context, host string) string {
	// A lockspace that cannot be read says nothing, now and later.
	hosts, err := l.cluster.Hosts(ctx)
	tolerate.Log(ctx, "read the lockspaces", err)
	var all []string
	for _, vg := range slices.Sorted(maps.Keys(hosts[host])) {
		if h := hosts[host][vg]; h.State != model.HostDead {
			all = append(all, fmt.Sprintf("%s=%d", vg, h.Gen))
		}
	}
	return strings.Join(all, ",")
}

// Dead implements command.Hosts: the host is certainly down, and has not joined any of those lockspaces again. A
// VG may have been removed meanwhile.
func (l lockspaces) Dead(ctx context.Context, host, generation string) bool {
	hosts, err := l.cluster.Hosts(ctx)
	if err != nil {
		return false
	}
	for was := range strings.SplitSeq(generation, ",") {
		vg, gen, _ := strings.Cut(was, "=")
		if h, listed := hosts[host][vg]; listed && fmt.Sprint(h.Gen) != gen {
			return false
		}
	}
	return l.cluster.Off(ctx, host)
}
