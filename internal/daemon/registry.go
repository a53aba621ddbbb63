package daemon

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/guestsync"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command/backup"
	"virtlvm/internal/command/recovery"
	"virtlvm/internal/libvirt/rpc"
)

// registryTimeout bounds a start, which includes the hook's wait for its turn, and a definition, for which libvirt may
// first probe QEMU.
const registryTimeout = 5 * time.Minute

func (d *Daemon) newRegistry() *guestsync.Registry {
	paths := d.config.Load().Paths
	return guestsync.New(d.engine, guestsync.Options{
		Libvirt:     rpc.New(rpc.Options{Dir: filepath.Dir(paths.LibvirtRun), Timeout: registryTimeout}),
		Guests:      d.observer,
		Absent:      d.observer.Absent,
		Resolver:    d.parts.resolver,
		Definitions: paths.Definitions,
		Defined:     d.definitions,
		Saved:       paths.ManagedSave,
		State:       paths.StateDir,
		Dir:         filepath.Join(paths.StateDir, "registry"),
		Watchdog:    d.newChecker(false).Watchdog,
		Finish: func(ctx context.Context, doc []byte) ([]byte, error) {
			return d.kindDeps(d.jobs).Updater().Finish(ctx, doc)
		},
		Recover: func(ctx context.Context, uuid string) (bool, error) {
			return recovery.Guest(ctx, d.kindDeps(d.jobs), uuid)
		},
		Yield: func(ctx context.Context, guest string) bool {
			return backup.Yield(ctx, d.kindDeps(d.jobs), backup.Claim{Guest: guest, For: api.KindGuestStart})
		},
		GoingDown: d.hostGoesDown,
		Restarted: d.alarms.Restarted,
	})
}

func (d *Daemon) newSupervisor() *ha.Supervisor {
	return &ha.Supervisor{
		Env: d.engine.Env, Health: d.engine.Health, Registry: d.registry, Evaluate: d.kindDeps(d.jobs).Placement().Evaluate,
		Unable: func(ctx context.Context) error {
			if d.hostGoesDown() {
				return errors.New("it is shutting down")
			}
			return cmp.Or(d.registry.CheckMember(ctx), d.registry.Watchdog(ctx))
		},
	}
}

// restarts reports the automatic restarts of this host, and the state of all guests that have them enabled.
func (s scrape) restarts(from *ha.Supervisor) {
	total := newCounter(s, "virtlvm_ha_restarts_total", "Automatic restarts that this host has attempted, by outcome.", "outcome")
	total.WithLabelValues("ok").Add(float64(from.Restarted.Load()))
	total.WithLabelValues("failed").Add(float64(from.Failed.Load()))
	states := s.gauges("virtlvm_ha_guest_state", "1 for the current state of a guest with automatic restart.", "guest", "state")
	for guest, state := range from.States() {
		states.WithLabelValues(validLabel(guest), state).Set(1)
	}
}

// clusterGuests answers api.RouteClusterGuests.
func (d *Daemon) clusterGuests(ctx context.Context) (api.ClusterGuests, error) {
	directory, err := d.guestDirectory(ctx)
	if err != nil {
		return api.ClusterGuests{}, err
	}
	if err := d.registry.Discover(ctx); err != nil {
		return api.ClusterGuests{}, err
	}
	return ha.Overview(ctx, d.registry, directory), nil
}

// auditRegistered is check.Sources.Registered.
func (d *Daemon) auditRegistered(ctx context.Context) (guests int, warnings []string) {
	if d.registry == nil { // no daemon runs
		return 0, nil
	}
	return ha.Audit(ctx, d.registry, func(ctx context.Context, hosts []string, guests ...placement.Guest) placement.Survey {
		return d.kindDeps(d.jobs).Placement().Survey(ctx, caller{d}, hosts, guests...)
	})
}

// hardwareTies is check.Sources.Ties.
func (d *Daemon) hardwareTies(ctx context.Context) placement.Ties {
	if d.registry == nil {
		return placement.Ties{}
	}
	k := d.kindDeps(d.jobs)
	hosts, _ := k.Engine.LiveHosts(ctx) // other checks report that
	groups := k.Members(ctx)
	return k.Placement().Ties(ctx, k.Peers, hosts, func(uuid string) placement.Rules { return k.Rules(uuid, groups) })
}
