package monitor

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/clusterlog"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/loss"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/libvirt/uplink"
	"virtlvm/internal/peer/hosts"
)

// Guests provides the sources about guests.
type Guests struct {
	Host      string
	BootID    string
	Now       func() time.Time
	Engine    Engine
	Peers     api.Caller
	Uplinks   *uplink.Reader
	Records   record.Store
	Lookup    lookup.Lookup
	Placement placement.Local
	Survey    ha.Surveyor
	Depths    guestdisk.Depths
	Commands  func() *command.Manager
	// MetadataDir is libvirt's, with snapshot/GUEST.
	MetadataDir string
	// Loss is loss.Observe.
	Loss func(ctx context.Context, uuid string, volumes []string) (loss.Loss, error)

	Registry Registry
	Mishaps  *Mishaps
	// Problems returns what the rest of the daemon reports, so that no condition is reported twice.
	Problems func() []api.Alarm
	// Recent is running.Observer.Recent.
	Recent func() (running.Snapshot, error)
	// Status parses the status file of a guest, with a cache.
	Status      func(running.Guest) (*domain.Domain, error)
	Uptime      func() time.Duration
	LiveHosts   func(context.Context) ([]string, error) // from a cache
	SnapshotAge func() time.Duration
	// Moving reports whether a guest has been stopped for its start on another host.
	Moving  func(uuid string) bool
	Libvirt Libvirt
	// Foreseen receives each forecast.
	Foreseen func(ha.Forecast)
	History  *clusterlog.Log
	// AllCommands returns the unfinished and the latest commands of all hosts that answer.
	AllCommands func(context.Context) []api.Command
	Outages     Outages
}

// Engine is the part of the engine that the sources use.
type Engine interface {
	ManagedVolumes(ctx context.Context) ([]model.Volume, error)
	CachedTagged(tag string) []model.Volume
	HoldsBy(owner string) []model.Hold
	StartNeeds(ctx context.Context, dom *domain.Domain) ([]model.Need, error)
}

// Registry is the part of guestsync.Registry that the sources use.
type Registry interface {
	ha.Registry
	Lookup(guest string) (registration.Entry, bool)
}

// Outages is the part of outage.Watch that shares the passes of the sources.
type Outages interface {
	// Round calls the other hosts, and returns the least by which their clocks differ from that of this host.
	Round(ctx context.Context, others []string) (hosts.Answers[time.Duration], hosts.Missing)
	Running(registered, unregistered []api.OutageGuest)
}

// Libvirt is the part of rpc.Virt that the sources use.
type Libvirt interface {
	PingAgent(ctx context.Context, uuid string) error
	Unanswered(ctx context.Context, uuids []string) (map[string]time.Duration, error)
}

// Sources returns them all.
func (g Guests) Sources() []Source {
	return []Source{
		{"states", Often, g.halted},
		{"pauses", Often, (&pauses{Guests: g}).find},
		{"uplinks", Often, g.uplinks},
		{"stopped-guests", 2 * Often, g.down},
		{"wanted-guests", 2 * Often, (&wanted{Guests: g}).find},
		{"hosts", Rarely, (&otherHosts{Guests: g}).find},
		{"definitions", Ahead, g.settled((&definitions{Guests: g}).find)},
		{"agents", Rarely, (&agents{Guests: g}).find},
		{"hangs", Rarely, (&hangs{Guests: g}).find},
		{"snapshots", Ahead, g.settled(g.snapshots)},
		{"chains", Ahead, g.settled(g.chains)},
		{"memory", Ahead, g.settled(g.memory)},
		{"takeover", Ahead, g.settled(g.takeover)},
	}
}

var errStorage = errors.New("this host cannot use all of its storage, which is an alarm already")

// checkStorage keeps a source from reporting every consequence of a lost SAN or lock manager.
func (g Guests) checkStorage() error {
	if alarm.LacksStorage(g.Host, g.Problems()) {
		return errStorage
	}
	return nil
}

// reported tells whether the rest of the daemon reports a guest with one of the types.
func (g Guests) reported(guest string, types ...*alarm.Type) bool {
	return slices.ContainsFunc(g.Problems(), func(a api.Alarm) bool {
		return slices.ContainsFunc(types, func(t *alarm.Type) bool { return slices.Contains(a.Causes[t.Cause], guest) })
	})
}

// isTest recognizes the guests of backup tests and of the self-test, whose commands report their fate.
func isTest(guest string) bool { return strings.HasPrefix(guest, api.TestGuestPrefix) }

// running returns the guests that have a QEMU here, in a fixed order.
func (g Guests) running() (all []running.Guest, err error) {
	now, err := g.Recent()
	for _, uuid := range slices.Sorted(maps.Keys(now.ByUUID)) {
		if guest := now.ByUUID[uuid]; guest.Alive == running.Alive && !isTest(guest.Name) {
			all = append(all, guest)
		}
	}
	return all, err
}

// defined returns the definitions of this host, including those that cannot be read.
func (g Guests) defined() ([]*domain.Domain, error) {
	all, err := g.Lookup.Definitions()
	return slices.DeleteFunc(slices.Clone(all), func(dom *domain.Domain) bool { return isTest(dom.Name) }), err
}

// halted reports the guests whose QEMU exists, but that do not work or have recently failed.
func (g Guests) halted(context.Context) ([]*alarm.Problem, error) {
	guests, err := g.running()
	if err == nil {
		g.announce(guests)
	}
	var all []*alarm.Problem
	for _, guest := range guests {
		about := alarm.About{Guest: guest.Name}
		switch state := guest.State + " " + guest.Reason; {
		case guest.Panicked():
			about.Detail, about.Remedy = "libvirt has halted it", "read its console, then stop it with --force and start it again"
			all = append(all, alarm.Panicked.Raise(about))
		case guest.PausedByWatchdog():
			about.Detail, about.Remedy = "it is paused", "run 'virsh reset' and 'virsh resume' for it on "+g.Host
			all = append(all, alarm.Watchdog.Raise(about))
		case state == "paused ioerror" && !g.reported(guest.Name, alarm.NoSpace, alarm.LowSpace):
			about.Detail = "one of its disks has failed a request or is full; see 'virsh domblkerror'"
			all = append(all, alarm.Paused.Raise(about))
		case g.migratedAway(guest.UUID): // the gate has refused a resume, and the engine says what to do
		case state == "paused unknown", state == "paused api error":
			about.Detail = "QEMU or libvirt has met an internal error; see the guest's log in /var/log/libvirt/qemu"
			all = append(all, alarm.Paused.Raise(about))
		}
	}
	return append(all, g.Mishaps.recent(guests)...), err
}

// announce passes on the running guests. After a failure of this host, nothing else tells the others of those that have no record.
func (g Guests) announce(guests []running.Guest) {
	var registered, unregistered []api.OutageGuest
	for _, guest := range guests {
		named := api.OutageGuest{Name: guest.Name, UUID: guest.UUID}
		isArriving := guest.Job.Async == running.JobIn
		if _, hasRecord := g.Registry.Lookup(guest.UUID); hasRecord {
			registered = append(registered, named)
		} else if !isArriving {
			unregistered = append(unregistered, named)
		}
	}
	g.Outages.Running(registered, unregistered)
}

// migratedAway reports whether a guest is the source of a migration that is not settled.
func (g Guests) migratedAway(uuid string) bool {
	return slices.ContainsFunc(g.Engine.HoldsBy(uuid), func(h model.Hold) bool { return h.Phase == model.PhaseLent })
}

// takeover reports the HA guests of this host that would stay down, or overcommit another host, after its failure.
func (g Guests) takeover(ctx context.Context) ([]*alarm.Problem, error) {
	if err := g.checkStorage(); err != nil {
		return nil, err
	}
	forecast := ha.Glance(ctx, g.Registry, g.Survey)
	g.Foreseen(forecast)
	problems := forecast.Problems(g.Host)
	// A doubt about a secret names a host, and can last for ever, so it must not keep an earlier alarm.
	lacksAnswer := func(f ha.Fate) bool { return f.Outcome == api.Unknown && f.To == "" }
	if len(problems) == 0 && slices.ContainsFunc(forecast.Fates[g.Host], lacksAnswer) {
		return nil, errors.New("the forecast lacks a record or the answer of a host")
	}
	if len(problems) == 0 {
		return nil, nil
	}
	if all, err := g.Lookup.Everywhere(ctx, lookup.Query{UUID: model.ClusterRecord}); err != nil || len(all.Silent)+len(all.Down) > 0 {
		return nil, errors.New("a host is down or unreachable, which is an alarm already")
	}
	return problems, nil
}
