package deps

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/guestsync"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/migration"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/prereq"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lun"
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
	FirstLink(ctx context.Context, w activation.Owner, v model.Volume) []string
	PrepareLinksForExternalWriter(ctx context.Context, w activation.Owner) error
	StateOf(ctx context.Context, v model.Volume) (model.Actual, error)
	Free(ctx context.Context, w activation.Owner, v model.Volume, role model.Role) error
	FreeFor(ctx context.Context, owner string, v model.Volume, role model.Role) error
	FreeEach(ctx context.Context, owner string, vols []model.Volume, role model.Role) (map[model.VolumeID]error, error)
	StartNeeds(ctx context.Context, dom *domain.Domain) ([]model.Need, error)
	StartMetCommand(uuid string) bool
	Acquire(ctx context.Context, w activation.Owner, name string, role model.Role) (model.Volume, error)
	ReleaseHolds(ctx context.Context, key string) error
	Readers(ctx context.Context, root, vg string) func(lv string) storage.Reader
	Space(ctx context.Context, vg string) (capacity.Group, error)
	ExtentSize(ctx context.Context, vg string) (extent, free int64, err error)
	Create(ctx context.Context, w activation.Owner, name string, size int64, tags ...string) (model.Volume, error)
	Resize(ctx context.Context, w activation.Owner, v model.Volume, size int64) error
	Describe(ctx context.Context, v model.Volume, format string) storage.Volume
	Outdated(ctx context.Context, v model.Volume) string
	DescribeAll(ctx context.Context, vols []model.Volume) []storage.Volume
	Chain(ctx context.Context, disk domain.Disk) ([]storage.Layer, error)
	RetainVolume(ctx context.Context, w activation.Owner, v model.Volume)
	Evacuating(ctx context.Context, vg string) bool
	Properties(ctx context.Context, v model.Volume) (model.Properties, error)
	Inherit(ctx context.Context, w activation.Owner, v model.Volume, want model.Properties) error
	RemoveIncomplete(ctx context.Context, w activation.Owner, name string, wipe func(model.Volume) error) error
	Expendable(ctx context.Context, v model.Volume, removed bool) error
	Remove(ctx context.Context, w activation.Owner, v model.Volume) error
	RemoveIdle(ctx context.Context, w activation.Owner, v model.Volume) (removed bool, err error)
	AcquireAll(ctx context.Context, w activation.Owner, vols []model.Volume) error
	SoleUser(ctx context.Context, w activation.Owner, vols ...model.Volume) error
	RetagAll(ctx context.Context, w activation.Owner, vols []model.Volume, add, del []string) error
	RemoveAll(ctx context.Context, w activation.Owner, vols []model.Volume, tags ...string) error
	Needed(ctx context.Context, guest string, vols []model.Volume, overlays map[string][]string) (map[string]string, error)
	SyncHolds(ctx context.Context, uuid string) error
	guestdisk.Gate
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

// Migrations ends the live migrations that leave this host. migration.Monitor describes the methods.
type Migrations interface {
	MigrationStage(uuid string) (migration.Stage, error)
	AbortMigration(ctx context.Context, uuid string) error
	UnblockMigration(ctx context.Context, uuid string)
	NeverSwitchedOver(ctx context.Context, uuid string) (bool, error)
	AbortsSeveralConnections(ctx context.Context, uuid string) (bool, error)
}

// Virt is the libvirt RPC client. libvirt may be slow or down.
type Virt interface {
	prereq.Libvirt
	definition.Libvirt
	Validate(ctx context.Context, xml string) error
	placement.Hypervisor
	Addresses(ctx context.Context, uuid string) ([]api.GuestAddress, error)
	EditLive(ctx context.Context, uuid string, e domainedit.Edit) error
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

// Locks queries and transfers the locks of all hosts.
type Locks interface {
	Show(ctx context.Context, volume string) (api.Lock, error)
	Lease(ctx context.Context, volume string) (api.Lock, error)
	Where(ctx context.Context, volume, op, on string) (api.Endpoint, error)
	Holder(ctx context.Context, volume string) string
	HeldByOthers(ctx context.Context, v model.Volume, host string) bool
	Transfer(ctx context.Context, req api.TransferRequest, by string) (api.TransferResult, error)
}

// LUNs is lun.Host.
type LUNs interface {
	PVs(ctx context.Context) ([]lun.PV, error)
	Residents(ctx context.Context, pv lun.PV) ([]string, error)
	Find(ctx context.Context, device string) (lun.Device, error)
	Resize(ctx context.Context, d lun.Device) error
	RequireBlank(ctx context.Context, devices []string, forLeases bool) error
	Ignored(ctx context.Context) (lun.Ignored, error)
	Admit(ctx context.Context, d lun.Device) error
	Dismiss(ctx context.Context, pvUUID string) error
	GlobalLock(ctx context.Context) (vg string, err error)
	LVMVersion(ctx context.Context) (string, error)
	Run(ctx context.Context, argv ...string) error
}

// Lockspaces is the part of activation.Lockspaces that commands use.
type Lockspaces interface {
	Join(ctx context.Context, vg string) error
	Leave(ctx context.Context, vg string) error
	Survey(ctx context.Context)
}

// Registry is the part of guestsync.Registry that commands use.
type Registry interface {
	MovingState(uuid string)
	RescanFor(ctx context.Context, guest string)
	definition.Registry
	States() *guestsync.States
	Registered(guest string) bool
	Overrule(ctx context.Context, record model.Volume, host string) error
	ha.Records
	Members(context.Context) placement.Layout
	BeginReboot(uuid string) error
	EndReboot(ctx context.Context, uuid, reason string) error
	BeginLeaving(uuid, reason string, within time.Duration) error
	CatchUp(ctx context.Context, uuid string) error
	CancelLeaving(uuid, reason string)
	RequestStop(ctx context.Context, key, uuid string, within time.Duration) error
	WithdrawStop(ctx context.Context, key, uuid string) error
	CancelRestart(uuid string) (inProgress bool)
	SetStopped(ctx context.Context, uuid string) error
	Resolve(ctx context.Context, uuid, host string) error
	Register(ctx context.Context, w activation.Owner, uuid, name, vg string, hosts ...string) error
	Unregister(ctx context.Context, w activation.Owner, uuid, volume string) error
	MoveRecord(ctx context.Context, w activation.Owner, uuid, vg string) error
	AnnounceRecord(ctx context.Context, uuid, vg string)
	DiscardSaved(ctx context.Context, uuid string, hosts []string) error
	ResetState(ctx context.Context, uuid string, state, hosts []string) (failed map[string]string, err error)
	Delete(ctx context.Context, w activation.Owner, uuid, name, vg string) (missed map[string]error, err error)
	RenameCopies(ctx context.Context, w activation.Owner, uuid, from, to, vg string) (missed map[string]error, err error)
	DropNotices(ctx context.Context, host string) error
	Stranded(ctx context.Context, uuid string) (vg string)
	Renew(ctx context.Context, w activation.Owner, replacement record.Replacement) error
	LostRegistration(ctx context.Context, uuid string) registration.Remembered
	Abandon(ctx context.Context, uuid, vg string) error
	Watchdogs(ctx context.Context, vg string) map[string]error
	LocalDisk(dom *domain.Domain) string
	LastHolder(ctx context.Context, v model.Volume) (string, error)
}

// ZeroRule reports whether the space that is freed in a VG must be zeroed first. Its answer can change at any time.
type ZeroRule func(ctx context.Context, vg string) bool

// Pinned returns a rule that keeps its first answer for each VG, for steps that must agree. Only one goroutine may use it.
func (rule ZeroRule) Pinned() ZeroRule {
	answers := map[string]bool{}
	return func(ctx context.Context, vg string) bool {
		if _, isKnown := answers[vg]; !isKnown {
			answers[vg] = rule(ctx, vg)
		}
		return answers[vg]
	}
}
