package failover

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/uplink"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lunwatch"
)

// Engine is the part of the engine that this package uses.
type Engine interface {
	LiveHosts(ctx context.Context, vgs ...string) ([]string, error)
	Hosts(ctx context.Context) (map[string]map[string]lease.Host, error)
	HoldsBy(owner string) []model.Hold
	CachedTagged(tag string) []model.Volume
}

// Registry is the part of guestsync.Registry that this package uses.
type Registry interface {
	ha.Records
	Lookup(guest string) (registration.Entry, bool)
	Registered(guest string) bool
	LocalDisk(dom *domain.Domain) string
	BeginLeaving(uuid, reason string, within time.Duration) error
	CancelLeaving(uuid, reason string)
}

// Ports reach this host and the others.
type Ports struct {
	Engine    Engine
	Registry  Registry
	Records   record.Store
	Guests    lookup.Guests
	Placement placement.Local
	Survey    ha.Surveyor
	Peers     api.Caller
	Uplinks   *uplink.Reader
	LUNWatch  *lunwatch.Watch
	// Manager runs the commands of this host.
	Manager  func() *command.Manager
	Root     string // of the file system
	StateDir string
}
