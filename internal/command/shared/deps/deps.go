// Package deps is what all command types share: their dependencies, typed arguments and plans, guest lookup, copy
// planning, destination volumes, jobs and lock transfer.
package deps

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/access"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/needs"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/ports"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/settings"
	"virtlvm/internal/cluster/trust"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/config"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/migration"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/derive"
	"virtlvm/internal/libvirt/prereq"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/libvirt/uplink"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lunwatch"
	"virtlvm/internal/san/lvm"
)

// Engine is the part of the engine that commands use.
type Engine interface {
	prereq.Engine
	record.Engine
	lookup.Cluster
	Lookup(ctx context.Context, name string) (model.Volume, error)
	ManagedVGs(ctx context.Context, only string) ([]string, error)
	CachedTagged(tag string) []model.Volume
	Groups(ctx context.Context) ([]lvm.VG, error)
	HoldsOf(id model.VolumeID) []model.Hold
	HoldsBy(owner string) []model.Hold
	Holding() []string
	FollowLinks(ctx context.Context, uuid string) error
	FirstLink(ctx context.Context, w activation.Work, v model.Volume) []string
	EntrustLinks(ctx context.Context, w activation.Work) error
	StateOf(ctx context.Context, v model.Volume) (model.Actual, error)
	Free(ctx context.Context, w activation.Work, v model.Volume, role model.Role) error
	FreeFor(ctx context.Context, owner string, v model.Volume, role model.Role) error
	FreeEach(ctx context.Context, owner string, vols []model.Volume, role model.Role) (map[model.VolumeID]error, error)
	StartNeeds(ctx context.Context, dom *domain.Domain) ([]model.Need, error)
	Acquire(ctx context.Context, w activation.Work, name string, role model.Role) (model.Volume, error)
	ReleaseHolds(ctx context.Context, key string) error
	Readers(ctx context.Context, root, vg string) func(lv string) storage.Reader
	Space(ctx context.Context, vg string) (capacity.Group, error)
	ExtentSize(ctx context.Context, vg string) (extent, free int64, err error)
	Create(ctx context.Context, w activation.Work, name string, size int64, tags ...string) (model.Volume, error)
	Resize(ctx context.Context, w activation.Work, v model.Volume, size int64) error
	Describe(ctx context.Context, v model.Volume, format string) storage.Volume
	Outdated(ctx context.Context, v model.Volume) string
	DescribeAll(ctx context.Context, vols []model.Volume) []storage.Volume
	Chain(ctx context.Context, disk domain.Disk) ([]storage.Layer, error)
	RetainVolume(ctx context.Context, w activation.Work, v model.Volume)
	Evacuating(ctx context.Context, vg string) bool
	Properties(ctx context.Context, v model.Volume) (model.Properties, error)
	Inherit(ctx context.Context, w activation.Work, v model.Volume, want model.Properties) error
	RemoveIncomplete(ctx context.Context, w activation.Work, name string, wipe func(model.Volume) error) error
	Expendable(ctx context.Context, v model.Volume, removed bool) error
	Remove(ctx context.Context, w activation.Work, v model.Volume) error
	RemoveIdle(ctx context.Context, w activation.Work, v model.Volume) (removed bool, err error)
	AcquireAll(ctx context.Context, w activation.Work, vols []model.Volume) error
	SoleUser(ctx context.Context, w activation.Work, vols ...model.Volume) error
	RetagAll(ctx context.Context, w activation.Work, vols []model.Volume, add, del []string) error
	RemoveAll(ctx context.Context, w activation.Work, vols []model.Volume, tag string) error
	Needed(ctx context.Context, guest string, vols []model.Volume, overlays map[string][]string) (map[string]string, error)
	Settle(ctx context.Context, uuid string) error
	Gate
	Migrations
	ExpectImage(uuid, path string) (done func())
	CheckRecorded(uuid string) error
	UndecidedSwitches(ctx context.Context, dom *domain.Domain) (carriers []model.Volume, loss string, err error)
	ChooseDisks(ctx context.Context, key string, dom *domain.Domain) error
	ExpectArrival(uuid string, a migration.Arrival)
	ForgetArrival(uuid string)
	NeverResumed(uuid string) (bool, error)
	Shareable(ctx context.Context, uuid string) error
	LiveHosts(ctx context.Context, vgs ...string) ([]string, error)
	Hosts(ctx context.Context) (map[string]map[string]lease.Host, error)
	Off(ctx context.Context, host string) bool
	Removed(host string) bool
}

// Jobs runs programs outside of the daemon.
type Jobs interface {
	Start(context.Context, job.Job) error
	Status(ctx context.Context, id string) (job.Report, error)
	Output(id string) (stdout, stderr string, err error)
	Revoke(id string) (begun bool, err error)
	Stop(ctx context.Context, id string) error
}

// Virt is the libvirt RPC client. libvirt may be slow or down.
type Virt interface {
	prereq.Libvirt
	definition.Libvirt
	Validate(ctx context.Context, xml string) error
	placement.Hypervisor
	Addresses(ctx context.Context, uuid string) ([]api.GuestAddress, error)
	EditLive(ctx context.Context, uuid string, e derive.Edit) error
	Grow(ctx context.Context, uuid string, wanted api.GuestSize) error
	Online(ctx context.Context, uuid string) (api.GuestSize, error)
	Active(ctx context.Context, uuid string) (bool, error)
	Migratable(ctx context.Context, uuid string, where rpc.Where) ([]byte, error)
	JobStats(ctx context.Context, uuid string) (rpc.Job, error)
	CompletedJob(ctx context.Context, uuid string) (rpc.Job, error)
	SetMaxDowntime(ctx context.Context, uuid string, d time.Duration) error
	BlockJob(ctx context.Context, uuid, target string) (rpc.BlockJob, error)
	LimitBlockJob(ctx context.Context, uuid, target string, bandwidth int64) error
	Confine(ctx context.Context, uuid, target string, writable ...string) error
	BlockCommit(ctx context.Context, uuid, target string, depth int) error
	BlockPull(ctx context.Context, uuid, target string, bandwidth int64) error
	FlushDisks(ctx context.Context, uuid string) error
	SetPaused(ctx context.Context, uuid string, paused bool) error
	Resume(ctx context.Context, uuid string) error
	DefineCheckpoint(ctx context.Context, uuid, target, name string) (valid bool, err error)
	ChangedSince(ctx context.Context, uuid, checkpoint string) (int64, error)
	RemoveBitmap(ctx context.Context, uuid, target, name string, backing ...string) error
	BlockCopy(ctx context.Context, uuid, target, device, format string, bandwidth int64, backing ...string) error
	Pivot(ctx context.Context, uuid, target string) error
	AwaitOperation(ctx context.Context, uuid string) error
	AbortBlockJob(ctx context.Context, uuid, target string) error
	Written(ctx context.Context, uuid, target string) (int64, error)
	Capacity(ctx context.Context, uuid, target string) (int64, error)
	Checkpoints(ctx context.Context, uuid string) (int, error)
	ForgetCheckpoints(ctx context.Context, uuid, prefix string) error
	ResumeAfterNoSpace(ctx context.Context, uuid string, ready func(disk string) bool) (bool, error)
	ActivateDisks(ctx context.Context, uuid string) error
	AbortJob(ctx context.Context, uuid string) error
	SecretUUID(ctx context.Context, e api.Encryption) (string, error)
	Passphrase(ctx context.Context, e api.Encryption) ([]byte, error)
	SwitchToOverlays(ctx context.Context, uuid string, targets []string, overlays map[string]api.Image) error
	Freeze(ctx context.Context, uuid string) error
	Thaw(ctx context.Context, uuid string) error
	BlockResize(ctx context.Context, uuid, target string, size int64) error
	Drive(ctx context.Context, uuid, target string, where rpc.Where) (element string, err error)
}

// Images provides the image operations that are too short for a job.
type Images interface {
	// Inspect reads the header of an image.
	Inspect(context.Context, domain.Source) (domain.Header, error)
	// Create creates an empty qcow2 image.
	Create(ctx context.Context, path string, spec qemuimg.ImageSpec) error
	// CheckPull returns nil if QEMU can run a block pull into an overlay with the given creation options.
	CheckPull(ctx context.Context, options []string) error
	// Resize changes the virtual size of a qcow2 image. name is a chainName; key is nil unless it is encrypted.
	Resize(ctx context.Context, name string, size int64, smaller bool, key []byte) error
	// RemoveBitmap removes a dirty bitmap from a qcow2 image.
	RemoveBitmap(ctx context.Context, image storage.Layer, bitmap string, key []byte) error
	// Measure is the space that a fully allocated qcow2 image takes.
	Measure(ctx context.Context, size int64, options ...string) (int64, error)
	// Bitmaps lists the dirty bitmaps of a qcow2 image.
	Bitmaps(ctx context.Context, path string) ([]qemuimg.Bitmap, error)
	// Rebase changes the backing image in the header of an overlay.
	Rebase(ctx context.Context, overlay api.Image, backing, format string, key []byte) error
	// Zero zeroes a range of a device.
	Zero(ctx context.Context, device string, offset, length int64) error
}

// Deps are the dependencies of all command types.
type Deps struct {
	Engine      Engine
	Jobs        Jobs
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
	// NamingTurn admits one command of this host at a time to WithNames.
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

// GuestTarget is a guest as a target of a command.
func GuestTarget(uuid, name string) command.Target {
	return command.Target{Volume: model.VolumeID{LV: uuid}, Name: name}
}

// VolumeTarget is a volume as a target of a command.
func VolumeTarget(v model.Volume, shared bool) command.Target {
	return command.Target{Volume: v.ID, Name: v.Name(), Shared: shared}
}

// PlannedTarget is the target for a volume that does not exist yet. Its names take the place of UUIDs.
func PlannedTarget(name string) command.Target {
	vg, lv, _ := strings.Cut(name, "/")
	return command.Target{Volume: model.VolumeID{VG: vg, LV: "name " + lv}, Name: name}
}

// Mebibyte is the unit of --bandwidth.
const Mebibyte = 1 << 20

// CheckBandwidth validates a limit in MiB/s.
func CheckBandwidth(n int64) error {
	if n < 0 || n > 1<<30 {
		return BadRequest("invalid bandwidth %d MiB/s; specify a positive limit, or 0 for no limit", n)
	}
	return nil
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
