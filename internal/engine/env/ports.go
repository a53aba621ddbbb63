package env

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/journal"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/san/dlm"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lvm"
	"virtlvm/internal/san/vgread"
)

// Journal is the engine's view of the database.
type Journal interface {
	Begin(context.Context, journal.Intent, journal.HoldChange) (int64, error)
	Running(ctx context.Context, id int64, pid int, start uint64) error
	Finish(context.Context, int64, journal.Result, journal.HoldChange, ...journal.Query) error
	OpenCommands(context.Context) ([]journal.OpenCommand, error)
	Command(context.Context, int64) (api.Command, error)
	AddQueries(context.Context, []journal.Query) error

	// Fenced returns the hosts that are declared powered off. Changes to them are synchronous.
	Fenced(context.Context) ([]model.Fenced, error)
	PutFenced(context.Context, model.Fenced) error
	DropFenced(ctx context.Context, host string) error

	HandoffSteps(ctx context.Context, guest string, limit int) ([]model.HandoffStep, error)

	Holds(context.Context) ([]model.Hold, error)
	ChangeHolds(context.Context, journal.HoldChange) error
	ReplaceHolds(context.Context, []model.Hold) error

	AddHookCall(context.Context, api.HookCall) (int64, error)
	FinishHookCall(context.Context, int64, journal.HookVerdict, []journal.Query, journal.HoldChange) error
	InterruptHookCalls(context.Context) error
	HookCalls(ctx context.Context, limit int, guest string) ([]api.HookRecord, error)
	Prune(ctx context.Context, before time.Time) (more bool, err error)
	Health(context.Context) error
	Generation() int
}

// LVM reads volume groups, volumes and devices.
type LVM interface {
	Diagnoser
	VGs(ctx context.Context, names ...string) ([]lvm.VG, error)
	Inventory(ctx context.Context, vgs ...string) (vols []model.Volume, missing []string, unlocked lvm.Unlocked, err error)
	Devices() (map[string]lvm.Device, error)
	DeviceSize(lvm.Device) (int64, error)
	Placement(ctx context.Context, vols []model.Volume, starts map[string]int64) (lvm.Placement, error)
	VGsWithoutLock(context.Context) ([]lvm.VG, error)
	InventoryWithoutLock(ctx context.Context, vg string) (vols []model.Volume, exists bool, err error)
	Config(ctx context.Context, names ...string) (map[string]string, error)
	OpenCounts(context.Context) (map[string]int, error)
	Table(ctx context.Context, device string) (lvm.Table, error)
}

// Metadata reads the metadata of VGs from their PVs; see vgread.Reader.
type Metadata interface {
	Version(ctx context.Context, vg string) (vgread.Version, error)
	Versions(context.Context) (map[string]vgread.Version, error)
	Read(ctx context.Context, vg string) (*vgread.Metadata, error)
}

// Diagnoser finds the causes of failures that LVM does not explain.
type Diagnoser interface {
	Users(dmUUID string) []string
	WhySkipped(ctx context.Context, activating bool) string
	WhyReadOnly(ctx context.Context, name string, d lvm.Device) string
}

// Leases reads the state of lvmlockd and sanlock.
type Leases interface {
	Hosts(ctx context.Context, vg string) (map[int]lease.Host, error)
	Local(context.Context) (lease.Local, error)
	Holders(ctx context.Context, vg string, offset int64, lvUUID string) ([]model.Holder, error)
	HoldersAll(ctx context.Context, vg string, offsets map[string]int64) (map[string][]model.Holder, error)
	List(ctx context.Context, vg string, offsets map[string]int64) (map[string][]model.Holder, error)
	Sharers(ctx context.Context, vg string, offsets map[string]int64) (map[string][]model.Holder, error)
	MetadataHolders(ctx context.Context, vg string) ([]model.Holder, error)
	LastOwner(ctx context.Context, vg string, offset int64, lvUUID string) (host string, self bool, err error)
	Tenure(ctx context.Context, vg string, offset int64, lvUUID string) (lease.Tenure, error)
	HoldersKnown(ctx context.Context, vg string, offsets map[string]int64, age time.Duration) (map[string][]model.Holder, error)
}

// Members reads the members of dlm's lockspaces.
type Members interface {
	Nodes(ctx context.Context, vg string) (map[int]dlm.Node, error)
}

// Guests observes the guests on this host.
type Guests interface {
	Observe() (running.Snapshot, error)
	// ObserveGuest returns a snapshot that is valid only for the guests with a name or a UUID, either of which may be empty.
	ObserveGuest(name, uuid string) (running.Snapshot, error)
	WriteLocked(pid int) (running.Images, error)
}
