package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/guestsync"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/placement"
	backupcreate "virtlvm/internal/command/backup/create"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/command/shared/recovery"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/service/failover"
	"virtlvm/internal/service/watchdog"
)

func (n *Node) newRegistry(guests env.Guests) *guestsync.Registry {
	paths := n.Config().Paths
	rule := &watchdog.Rule{Root: paths.Root, StateDir: paths.StateDir, Sanlock: n.Leases.Daemon, Uptime: n.Uptime, InTime: n.WatchdogInTime}
	return guestsync.New(n.Engine, guestsync.Options{
		Libvirt:     n.RegistryVirt,
		Local:       definition.Local{Libvirt: n.RegistryVirt, Dir: paths.Definitions, Turns: &n.turns},
		Guests:      guests,
		Absent:      n.Guests.Absent,
		Resolver:    n.Resolver,
		Definitions: paths.Definitions,
		Defined:     n.Definitions,
		Select:      n.selectDefinitions,
		Saved:       paths.ManagedSave,
		State:       paths.StateDir,
		Dir:         model.DirRegistry.Path(paths.StateDir),
		Watchdog:    n.Watchdog,
		Finish: func(ctx context.Context, doc []byte) ([]byte, error) {
			return n.Deps().Editor().Fit(ctx, doc)
		},
		Recover: func(ctx context.Context, uuid string) (bool, error) {
			return recovery.Guest(ctx, n.Deps(), uuid)
		},
		Yield: func(ctx context.Context, guest string) bool {
			return backupcreate.Yield(ctx, n.Deps(), backupcreate.Claim{Guest: guest, For: api.KindGuestStart})
		},
		RequireWatchdog: rule.Check,
		Reserve:         n.Reserve.Open,
		CheckVolume:     n.LUNWatch.CheckVolume,
		LibvirtVersion:  func(ctx context.Context) (uint64, error) { return n.Virt.LibraryVersion(ctx) },
		GoingDown:       n.GoingDown,
		Restarted:       n.Alarms.Restarted,
		Changed:         n.Needs.Wake,
	})
}

func (n *Node) newSupervisor() *ha.Supervisor {
	return &ha.Supervisor{
		Env: n.Engine.Env, Health: n.Engine.Health, Registry: n.Registry, RequestLock: n.requestLock,
		Evaluate: func(ctx context.Context, guests ...placement.Guest) []placement.Fit {
			return n.Deps().Placement().Evaluate(ctx, guests...)
		},
		MakeRoom: func(ctx context.Context) bool {
			d := n.Deps() // without a test, a restart must not wait for the journal
			return guestcheck.RunsBackupTest(d.Guests) &&
				backupcreate.Yield(ctx, d, backupcreate.Claim{Host: n.Host, For: "an automatic restart", Tests: true})
		},
		Unable: func(ctx context.Context) error {
			if n.GoingDown() {
				return errors.New("it is shutting down")
			}
			if err := n.Registry.CheckMember(ctx); err != nil {
				return err
			}
			return n.Watchdog(ctx)
		},
	}
}

// unready is placement.Local.Unready. A trial guest needs neither the journal nor the site's hooks to accept the real one.
func (n *Node) unready(ctx context.Context, uuid string) error {
	if n.Registry.FailedToStart(uuid, failover.FailedStartLife) {
		return errors.New("the guest's last start or migration has failed there; see 'virtlvm hooks' on that host")
	}
	if n.Reserve.NearlyFull() {
		return errors.New("its state directory is full")
	}
	if err := n.Store.Health(ctx); err != nil {
		return fmt.Errorf("its journal cannot be written: %w", err)
	}
	return nil
}

// scanPatience is how long after the daemon's start other hosts wait for its initial scan.
const scanPatience = 30 * time.Second

// scanned is placement.Local.Scanned.
func (n *Node) scanned(ctx context.Context) error {
	elapsed := n.Now().Sub(n.Engine.Reporter.Started)
	ctx, cancel := context.WithTimeout(ctx, scanPatience-elapsed)
	defer cancel()
	return n.Engine.Signals.AwaitReady(ctx)
}

// selectGuests answers api.RouteClusterGuests.
func (n *Node) selectGuests(ctx context.Context, f api.GuestFilter) (api.ClusterGuests, error) {
	all, err := n.listGuests(ctx, ha.Scope{Guest: f.Guest})
	return f.Guests(all), err
}

// briefGuests lists the guests with a name or a UUID, or all, for a caller that needs no restart status.
func (n *Node) briefGuests(ctx context.Context, guest string) (api.ClusterGuests, error) {
	all, err := n.listGuests(ctx, ha.Scope{Guest: guest, Brief: true})
	return api.GuestFilter{Guest: guest}.Guests(all), err
}

// ClusterGuests lists each guest of the cluster once.
func (n *Node) ClusterGuests(ctx context.Context) (api.ClusterGuests, error) {
	return n.listGuests(ctx, ha.Scope{})
}

func (n *Node) listGuests(ctx context.Context, scope ha.Scope) (api.ClusterGuests, error) {
	if err := n.Registry.Discover(ctx); err != nil {
		return api.ClusterGuests{}, err
	}
	directory, err := n.relatedGuests(ctx, scope.Guest)
	if err != nil {
		return api.ClusterGuests{}, err
	}
	return ha.Overview(ctx, n.Registry, directory, n.surveyHosts, scope), nil
}

// AuditRegistered is check.Sources.Registered.
func (n *Node) AuditRegistered(ctx context.Context) (guests int, warnings []string) {
	return ha.Audit(ctx, n.Registry, n.surveyHosts)
}

// surveyHosts is an ha.Surveyor.
func (n *Node) surveyHosts(ctx context.Context, hosts []string, guests ...placement.Guest) placement.Survey {
	return n.Deps().Placement().Survey(ctx, n.Peers, hosts, guests...)
}

// HardwareTies is check.Sources.Ties.
func (n *Node) HardwareTies(ctx context.Context) placement.Ties {
	k := n.Deps()
	hosts, err := k.Engine.LiveHosts(ctx)
	tolerate.Log(ctx, "list the hosts", err) // other checks report that
	groups := guestcheck.Members(ctx, k.Registry)
	return k.Placement().Ties(ctx, k.Peers, hosts, func(uuid string) placement.Rules { return guestcheck.Rules(k.Registry, uuid, groups) })
}
