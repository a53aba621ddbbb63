package overview

import (
	"context"
	"log/slog"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/peer/hosts"
)

// Engine is the part of the engine that the queries use.
type Engine interface {
	hosts.Lister
	Removed(host string) bool
	ManagedVolumes(ctx context.Context) ([]model.Volume, error)
	Needed(ctx context.Context, guest string, vols []model.Volume, overlays map[string][]string) (map[string]string, error)
}

// Registry is the part of guestsync.Registry that the queries use.
type Registry interface {
	ha.Records
	Registered(guest string) bool
}

// Ports reach this host and the others.
type Ports struct {
	Host     string
	Root     string // of the file system
	StateDir string
	Now      func() time.Time
	Log      *slog.Logger
	Engine   Engine
	Peers    api.Caller
	Lookup   lookup.Lookup
	Survey   ha.Surveyor
	Files    *hostfile.FS
	Policies policy.Store
	// RecentBackupDirs are the directories of this host's manual backups.
	RecentBackupDirs backupdir.Recent
	// Manager runs the commands of this host.
	Manager func() *command.Manager
	// Addresses is rpc.Virt.Addresses.
	Addresses func(ctx context.Context, uuid string) ([]api.GuestAddress, error)
	// Browse is backup.Browse.
	Browse func(ctx context.Context, dir, uuid string) ([]api.Backup, error)
	// BrowseAll is backup.BrowseAll.
	BrowseAll func(ctx context.Context, dir, uuid string) ([]api.Backup, error)
	// HostLoads is locate.Loads.
	HostLoads func(context.Context) (loads []placement.Load, missing map[string]error)
	// NetworksOn is provision.Networks.
	NetworksOn func(ctx context.Context, hosts []string) ([]string, error)
}
