package deps

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/backupstore"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/intents"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/sharedvg"
	"virtlvm/internal/command/shared/userfiles"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/lockdriver"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lun"
)

// AbsentGuest is guestcheck.AbsentGuest.
//
//go:fix inline
type AbsentGuest = guestcheck.AbsentGuest

// FindAbsent is Deps.Absences.Find.
//
//go:fix inline
func FindAbsent(ctx context.Context, d Deps, guest string) AbsentGuest {
	return d.Absences().Find(ctx, guest)
}

// ExplainAbsent is Deps.Absences.Explain.
//
//go:fix inline
func ExplainAbsent(ctx context.Context, d Deps, guest string, unknown error) error {
	return d.Absences().Explain(ctx, guest, unknown)
}

// Admit is Deps.Admission.Admit.
//
//go:fix inline
func (d Deps) Admit(ctx context.Context, chain []storage.Layer, trusted int) ([]api.Image, error) {
	return d.Admission().Admit(ctx, chain, trusted)
}

// AdmitDisk is Deps.Admission.AdmitDisk.
//
//go:fix inline
func (d Deps) AdmitDisk(ctx context.Context, disk domain.Disk) ([]api.Image, error) {
	return d.Admission().AdmitDisk(ctx, disk)
}

// StillAdmitted is userfiles.StillAdmitted.
//
//go:fix inline
func StillAdmitted(chain []storage.Layer, admitted []api.Image) error {
	return userfiles.StillAdmitted(chain, admitted)
}

// BackupRoots is userfiles.BackupRoots.
//
//go:fix inline
type BackupRoots = userfiles.BackupRoots

// Backups is userfiles.Backups.
//
//go:fix inline
type Backups = userfiles.Backups

// BackupQuery is userfiles.BackupQuery.
//
//go:fix inline
type BackupQuery = userfiles.BackupQuery

// GuestTarget is command.GuestTarget.
//
//go:fix inline
func GuestTarget(uuid, name string) command.Target {
	return command.GuestTarget(uuid, name)
}

// VolumeTarget is command.VolumeTarget.
//
//go:fix inline
func VolumeTarget(v model.Volume, shared bool) command.Target {
	return command.VolumeTarget(v, shared)
}

// PlannedTarget is command.PlannedTarget.
//
//go:fix inline
func PlannedTarget(name string) command.Target {
	return command.PlannedTarget(name)
}

// Mebibyte is managedlv.Mebibyte.
//
//go:fix inline
const Mebibyte = managedlv.Mebibyte

// CheckBandwidth is refuse.InvalidBandwidth.
//
//go:fix inline
func CheckBandwidth(n int64) error {
	return refuse.InvalidBandwidth(n)
}

// Depths is guestdisk.Depths.
//
//go:fix inline
type Depths = guestdisk.Depths

// DiskOf is Deps.Identities.DiskOf.
//
//go:fix inline
func DiskOf(ctx context.Context, d Deps, v model.Volume) (model.Disk, error) {
	return d.Identities().DiskOf(ctx, v)
}

// SuccessorTags is Deps.Identities.SuccessorTags.
//
//go:fix inline
func SuccessorTags(ctx context.Context, d Deps, v model.Volume) ([]string, error) {
	return d.Identities().SuccessorTags(ctx, v)
}

// SetDisk is Deps.Identities.SetDisk.
//
//go:fix inline
func SetDisk(ctx context.Context, d Deps, w activation.Work, volumes []model.Volume, disk model.Disk) error {
	return d.Identities().SetDisk(ctx, w, volumes, disk)
}

// KeptBase is guestdisk.KeptBase.
//
//go:fix inline
const KeptBase = guestdisk.KeptBase

// DroppedVolumes is Deps.GuestDisks.DroppedVolumes.
//
//go:fix inline
func DroppedVolumes(ctx context.Context, d Deps, from, to *domain.Domain) map[string]model.Volume {
	return d.GuestDisks().DroppedVolumes(ctx, from, to)
}

// GuestSecret is guestdisk.GuestSecret.
//
//go:fix inline
func GuestSecret(configurations ...*domain.Domain) (api.Encryption, bool) {
	return guestdisk.GuestSecret(configurations...)
}

// NewDiskSecret is Deps.DiskSecrets.NewDiskSecret.
//
//go:fix inline
func NewDiskSecret(ctx context.Context, d Deps, request api.Encrypting, configurations ...*domain.Domain) (string, error) {
	return d.DiskSecrets().NewDiskSecret(ctx, request, configurations...)
}

// BadRequest is refuse.BadRequest.
//
//go:fix inline
func BadRequest(format string, args ...any) error {
	return refuse.BadRequest(format, args...)
}

// InUse is refuse.InUse.
//
//go:fix inline
func InUse(format string, args ...any) error {
	return refuse.InUse(format, args...)
}

// Undetermined is refuse.Undetermined.
//
//go:fix inline
func Undetermined(format string, args ...any) error {
	return refuse.Undetermined(format, args...)
}

// IsNotFound is inventory.IsGone.
//
//go:fix inline
func IsNotFound(err error) bool {
	return inventory.IsGone(err)
}

// SavedImage is refuse.SavedImage.
//
//go:fix inline
func SavedImage(guest, host, volume string) error {
	return refuse.SavedImage(guest, host, volume)
}

// Unsupported is refuse.Unsupported.
//
//go:fix inline
func Unsupported(format string, args ...any) error {
	return refuse.Unsupported(format, args...)
}

// NoDisk is refuse.NoDisk.
//
//go:fix inline
func NoDisk(guest, target string) error {
	return refuse.NoDisk(guest, target)
}

// DiskIdentity is Deps.GuestDisks.DiskIdentity.
//
//go:fix inline
func (d Deps) DiskIdentity(ctx context.Context, dom *domain.Domain, target string) ([]model.Volume, string, error) {
	return d.GuestDisks().DiskIdentity(ctx, dom, target)
}

// ExcludedDisks is Deps.GuestDisks.ExcludedDisks.
//
//go:fix inline
func (d Deps) ExcludedDisks(ctx context.Context, dom *domain.Domain, g policy.Guest) ([]string, error) {
	return d.GuestDisks().ExcludedDisks(ctx, dom, g)
}

// RootOnly is refuse.RootOnly.
//
//go:fix inline
func RootOnly(format string, args ...any) error {
	return refuse.RootOnly(format, args...)
}

// UserFiles is userfiles.Checker.
//
//go:fix inline
type UserFiles = userfiles.Checker

// Refusal is refuse.TimeoutAsRefusal.
//
//go:fix inline
func Refusal(err error) error {
	return refuse.TimeoutAsRefusal(err)
}

// PartPreviews is guestcheck.PartPreviews.
//
//go:fix inline
const PartPreviews = guestcheck.PartPreviews

// WarnOfUnprotected is Deps.Restarts.WarnOfUnprotected.
//
//go:fix inline
func WarnOfUnprotected(ctx context.Context, d Deps, change ha.Change) {
	d.Restarts().WarnOfUnprotected(ctx, change)
}

// Grants is guestcheck.Grants.
//
//go:fix inline
func Grants(ctx context.Context, d Deps) ([]api.Grant, error) {
	return guestcheck.Grants(ctx, d.Records(), d.Engine)
}

// CopiesDisksOf is command.CopiesDisksOf.
//
//go:fix inline
func CopiesDisksOf(c command.Command, uuid string) bool {
	return command.CopiesDisksOf(c, uuid)
}

// TargetsGuest is command.TargetsGuest.
//
//go:fix inline
func TargetsGuest(c command.Command, uuid string) bool {
	return command.TargetsGuest(c, uuid)
}

// VolumeOf is Deps.GuestDisks.VolumeOf.
//
//go:fix inline
func (d Deps) VolumeOf(ctx context.Context, dom *domain.Domain, disk domain.Disk) (model.Volume, bool, error) {
	return d.GuestDisks().VolumeOf(ctx, dom, disk)
}

// User is guestdisk.User.
//
//go:fix inline
type User = guestdisk.User

// UserOf is Deps.GuestDisks.UserOf.
//
//go:fix inline
func (d Deps) UserOf(v model.Volume) (*User, error) {
	return d.GuestDisks().UserOf(v)
}

// FormatOf is guestdisk.FormatOf.
//
//go:fix inline
func FormatOf(s domain.Source) string {
	return guestdisk.FormatOf(s)
}

// FirstVG is Deps.GuestDisks.FirstVG.
//
//go:fix inline
func FirstVG(ctx context.Context, d Deps, dom *domain.Domain, disks []domain.Disk) (string, error) {
	return d.GuestDisks().FirstVG(ctx, dom, disks)
}

// IsAt is Deps.GuestDisks.IsAt.
//
//go:fix inline
func (d Deps) IsAt(s domain.Source, name string, id model.VolumeID) (bool, error) {
	return d.GuestDisks().IsAt(s, name, id)
}

// RunsBackupTest is guestcheck.RunsBackupTest.
//
//go:fix inline
func RunsBackupTest(guests lookup.Guests) bool {
	return guestcheck.RunsBackupTest(guests)
}

// WrittenSinceNote is Deps.Locking.WrittenSinceNote.
//
//go:fix inline
func (d Deps) WrittenSinceNote(w activation.Work, v model.Volume) string {
	return d.Locking().WrittenSinceNote(w, v)
}

// Holds is Deps.Locking.Holds.
//
//go:fix inline
func (d Deps) Holds(w activation.Work, v model.Volume) bool {
	return d.Locking().Holds(w, v)
}

// HeldExclusively is Deps.Locking.HeldExclusively.
//
//go:fix inline
func (d Deps) HeldExclusively(ctx context.Context, w activation.Work, v model.Volume) (bool, error) {
	return d.Locking().HeldExclusively(ctx, w, v)
}

// Holds is jobrun.Holds.
//
//go:fix inline
type Holds = jobrun.Holds

// Intent is intents.Intent.
//
//go:fix inline
type Intent = intents.Intent

// Intents is intents.Store.
//
//go:fix inline
type Intents = intents.Store

// CheckFinished is intents.CheckFinished.
//
//go:fix inline
func CheckFinished(rec record.Record) error {
	return intents.CheckFinished(rec)
}

// StartJob is jobrun.Start.
//
//go:fix inline
func StartJob(ctx context.Context, jobs Jobs, key, action string, steps []job.Step) error {
	return jobrun.Start(ctx, jobs, key, action, steps)
}

// JobAwaiter is jobrun.Awaiter.
//
//go:fix inline
func JobAwaiter(jobs Jobs) func(ctx context.Context, key string) bool {
	return jobrun.Awaiter(jobs)
}

// JobResult is jobrun.Result.
//
//go:fix inline
func JobResult(ctx context.Context, jobs Jobs, key string) (job.Report, error) {
	return jobrun.Result(ctx, jobs, key)
}

// MayHaveWritten is jobrun.MayHaveWritten.
//
//go:fix inline
func MayHaveWritten(r job.Report) bool {
	return jobrun.MayHaveWritten(r)
}

// SilentFork is jobrun.SilentFork.
//
//go:fix inline
const SilentFork = jobrun.SilentFork

// FailureReason is jobrun.FailureReason.
//
//go:fix inline
func FailureReason(jobs Jobs, c command.Command, r job.Report, began error) string {
	return jobrun.FailureReason(jobs, c, r, began)
}

// JobFile is jobrun.File.
//
//go:fix inline
func (d Deps) JobFile(key, name string) string {
	return jobrun.File(d.Dirs.State, key, name)
}

// LockDriver is guestdisk.LockDriver.
//
//go:fix inline
func LockDriver(d Deps) (lockdriver.State, error) {
	return guestdisk.LockDriver(d.Resolver)
}

// CheckPausedImage is Deps.PausedGuests.CheckPausedImage.
//
//go:fix inline
func CheckPausedImage(d Deps, action, remedy string) error {
	return d.PausedGuests().CheckPausedImage(action, remedy)
}

// LeftByExecutor is Deps.Locking.LeftByExecutor.
//
//go:fix inline
func (d Deps) LeftByExecutor(ctx context.Context, c command.Command, v model.Volume) error {
	return d.Locking().LeftByExecutor(ctx, c, v)
}

// UnlessRetained is Deps.Locking.UnlessRetained.
//
//go:fix inline
func (d Deps) UnlessRetained(ctx context.Context, v model.Volume, refusal error) error {
	return d.Locking().UnlessRetained(ctx, v, refusal)
}

// TransferReason is managedlv.TransferReason.
//
//go:fix inline
func TransferReason(lock api.Lock, to string) (string, error) {
	return managedlv.TransferReason(lock, to)
}

// TransferLock is Deps.Locking.TransferLock.
//
//go:fix inline
func (d Deps) TransferLock(ctx context.Context, c command.Command, volume, to string) error {
	return d.Locking().TransferLock(ctx, c, volume, to)
}

// ChangeStorage is Deps.SharedVGs.ChangeStorage.
//
//go:fix inline
func (d Deps) ChangeStorage(ctx context.Context, argv ...string) error {
	return d.SharedVGs().ChangeStorage(ctx, argv...)
}

// Retry is sharedvg.Retry.
//
//go:fix inline
func Retry(ctx context.Context, attempts int, try func() error, texts ...string) error {
	return sharedvg.Retry(ctx, attempts, try, texts...)
}

// CheckAllFollow is Deps.SharedVGs.CheckAllFollow.
//
//go:fix inline
func (d Deps) CheckAllFollow(ctx context.Context, from, to string) error {
	return d.SharedVGs().CheckAllFollow(ctx, from, to)
}

// CheckAllLUNs is Deps.SharedVGs.CheckAllLUNs.
//
//go:fix inline
func (d Deps) CheckAllLUNs(ctx context.Context, vg string) error {
	return d.SharedVGs().CheckAllLUNs(ctx, vg)
}

// FindPV is Deps.SharedVGs.FindPV.
//
//go:fix inline
func (d Deps) FindPV(ctx context.Context, uuid string) (lun.PV, error) {
	return d.SharedVGs().FindPV(ctx, uuid)
}

// ErrNoPV is sharedvg.ErrNoPV.
var ErrNoPV = sharedvg.ErrNoPV

// PVMoveObstacle is sharedvg.PVMoveObstacle.
//
//go:fix inline
func PVMoveObstacle(v storage.Volume) error {
	return sharedvg.PVMoveObstacle(v)
}

// CurrentHosts is Deps.SharedVGs.CurrentHosts.
//
//go:fix inline
func (d Deps) CurrentHosts(ctx context.Context) (map[string]map[string]lease.Host, error) {
	return d.SharedVGs().CurrentHosts(ctx)
}

// HostsIncluding is Deps.SharedVGs.HostsIncluding.
//
//go:fix inline
func (d Deps) HostsIncluding(ctx context.Context, vgs ...string) (map[string]map[string]lease.Host, error) {
	return d.SharedVGs().HostsIncluding(ctx, vgs...)
}

// CheckMigration is refuse.InvalidMigration.
//
//go:fix inline
func CheckMigration(o api.MigrationOptions) error {
	return refuse.InvalidMigration(o)
}

// MigrationTimes is jobrun.MigrationTimes.
//
//go:fix inline
func MigrationTimes(r api.MoveResult) string {
	return jobrun.MigrationTimes(r)
}

// ActivatePaused is Deps.PausedGuests.ActivatePaused.
//
//go:fix inline
func (d Deps) ActivatePaused(ctx context.Context, uuid string) error {
	return d.PausedGuests().ActivatePaused(ctx, uuid)
}

// HostOf is Deps.Lookup.Place.
//
//go:fix inline
func (d Deps) HostOf(ctx context.Context, guest string) (string, error) {
	return d.Lookup().Place(ctx, guest)
}

// HomeOf is Deps.Locking.HomeOf.
//
//go:fix inline
func (d Deps) HomeOf(ctx context.Context, volume string) string {
	return d.Locking().HomeOf(ctx, volume)
}

// ReaderOf is Deps.Locking.ReaderOf.
//
//go:fix inline
func (d Deps) ReaderOf(ctx context.Context, volume string) string {
	return d.Locking().ReaderOf(ctx, volume)
}

// HolderOf is Deps.Locking.HolderOf.
//
//go:fix inline
func (d Deps) HolderOf(ctx context.Context, volume string) string {
	return d.Locking().HolderOf(ctx, volume)
}

// PolicyDirs is backupstore.PolicyDirs.
//
//go:fix inline
type PolicyDirs = backupstore.PolicyDirs

// PolicyDirsIn is backupstore.PolicyDirsIn.
//
//go:fix inline
func PolicyDirsIn(dirs Dirs) PolicyDirs {
	return backupstore.PolicyDirsIn(dirs.State)
}

// TrackPolicies is Deps.BackupStore.TrackPolicies.
//
//go:fix inline
func (d Deps) TrackPolicies(ctx context.Context, stored policy.Document) error {
	return d.BackupStore().TrackPolicies(ctx, stored)
}

// RecordVG is Deps.SharedVGs.RecordVG.
//
//go:fix inline
func (d Deps) RecordVG(ctx context.Context, images []string) (string, error) {
	return d.SharedVGs().RecordVG(ctx, images)
}

// OpenVGs is Deps.SharedVGs.OpenVGs.
//
//go:fix inline
func (d Deps) OpenVGs(ctx context.Context) ([]string, error) {
	return d.SharedVGs().OpenVGs(ctx)
}

// WithNames is Deps.GuestNames.WithNames.
//
//go:fix inline
func (d Deps) WithNames(ctx context.Context, w activation.Work, publish func() error) error {
	return d.GuestNames().WithNames(ctx, w, publish)
}

// Protected is guestcheck.Protected.
//
//go:fix inline
func (d Deps) Protected(ctx context.Context, uuid string) (bool, error) {
	return guestcheck.Protected(ctx, d.Records(), uuid)
}

// NoFreeze is guestcheck.NoFreeze.
//
//go:fix inline
func NoFreeze(ctx context.Context, d Deps, uuid string) bool {
	return guestcheck.NoFreeze(ctx, d.Records(), uuid)
}

// Redeclare is Deps.Declarations.Redeclare.
//
//go:fix inline
func (d Deps) Redeclare(ctx context.Context, key string, v model.Volume, backing []api.Image) (bool, error) {
	return d.Declarations().Redeclare(ctx, key, v, backing)
}

// ConfirmReference is Deps.Locking.ConfirmReference.
//
//go:fix inline
func (d Deps) ConfirmReference(ctx context.Context, w activation.Work, name string, id model.VolumeID) error {
	return d.Locking().ConfirmReference(ctx, w, name, id)
}

// Registered is Deps.Registry.Registered.
//
//go:fix inline
func (d Deps) Registered(guest string) bool {
	return d.Registry.Registered(guest)
}

// Rules is guestcheck.Rules.
//
//go:fix inline
func (d Deps) Rules(uuid string, layout func() placement.Layout) placement.Rules {
	return guestcheck.Rules(d.Registry, uuid, layout)
}

// Members is guestcheck.Members.
//
//go:fix inline
func (d Deps) Members(ctx context.Context) func() placement.Layout {
	return guestcheck.Members(ctx, d.Registry)
}

// UpdatePolicies is Deps.BackupStore.UpdatePolicies.
//
//go:fix inline
func (d Deps) UpdatePolicies(ctx context.Context, key string, change func(policy.Document)) (policy.Document, error) {
	return d.BackupStore().UpdatePolicies(ctx, key, change)
}

// IdentityOf is backupstore.IdentityOf.
//
//go:fix inline
func IdentityOf(stored policy.Document, remote string) offsite.Identity {
	return backupstore.IdentityOf(stored, remote)
}

// CheckRemote is Deps.BackupStore.CheckRemote.
//
//go:fix inline
func (d Deps) CheckRemote(ctx context.Context, name string) error {
	return d.BackupStore().CheckRemote(ctx, name)
}

// IdentifyRemote is Deps.BackupStore.IdentifyRemote.
//
//go:fix inline
func (d Deps) IdentifyRemote(ctx context.Context, key, remote string) (offsite.Identity, error) {
	return d.BackupStore().IdentifyRemote(ctx, key, remote)
}

// Remotes is backupstore.Remotes.
//
//go:fix inline
type Remotes = backupstore.Remotes

// InClear is backupstore.InClear.
//
//go:fix inline
func InClear(path, remedy string) error {
	return backupstore.InClear(path, remedy)
}

// RemoveOutline is backupstore.RemoveOutline.
//
//go:fix inline
func RemoveOutline(ctx context.Context, dir string) {
	backupstore.RemoveOutline(ctx, dir)
}

// ForgetRemovedLayers is managedlv.ForgetRemovedLayers.
//
//go:fix inline
func ForgetRemovedLayers(ctx context.Context, e Engine, tree *chain.Tree) error {
	return managedlv.ForgetRemovedLayers(ctx, e, tree)
}

// VolumeResult is managedlv.Result.
//
//go:fix inline
func VolumeResult(name string, v model.Volume, format string, virtual int64) api.VolumeResult {
	return managedlv.Result(name, v, format, virtual)
}

// IsScheduledBackup is command.IsScheduledBackup.
//
//go:fix inline
func IsScheduledBackup(c command.Command) bool {
	return command.IsScheduledBackup(c)
}

// GivesWay is Deps.Commands.GivesWay.
//
//go:fix inline
func GivesWay(ctx context.Context, d Deps, uuid string) bool {
	return d.Commands().GivesWay(ctx, uuid)
}

// CheckShutdownTimeout is refuse.InvalidShutdownTimeout.
//
//go:fix inline
func CheckShutdownTimeout(seconds int64) error {
	return refuse.InvalidShutdownTimeout(seconds)
}

// CheckShutOff is guestcheck.ShutOff.
//
//go:fix inline
func (d Deps) CheckShutOff(g lookup.Guest, verb string) error {
	return guestcheck.ShutOff(d.Registry, g, verb)
}

// SnapshotDamage is managedlv.SnapshotDamage.
//
//go:fix inline
func SnapshotDamage(ctx context.Context, e Engine, tree *chain.Tree, snap *chain.Snapshot) (string, error) {
	return managedlv.SnapshotDamage(ctx, e, tree, snap)
}

// Gate is guestdisk.Gate.
//
//go:fix inline
type Gate = guestdisk.Gate

// Switch is guestdisk.Switch.
//
//go:fix inline
type Switch = guestdisk.Switch

// FitCache is Deps.Declarations.FitCache.
//
//go:fix inline
func (d Deps) FitCache(ctx context.Context, key, volume string) {
	d.Declarations().FitCache(ctx, key, volume)
}

// LookupPlanned is managedlv.LookupPlanned.
//
//go:fix inline
func LookupPlanned(ctx context.Context, e Engine, name string, id model.VolumeID) (model.Volume, error) {
	return managedlv.LookupPlanned(ctx, e, name, id)
}

// AcquirePlanned is managedlv.AcquirePlanned.
//
//go:fix inline
func AcquirePlanned(ctx context.Context, e Engine, w activation.Work, name string, id model.VolumeID, r model.Role) (model.Volume, error) {
	return managedlv.AcquirePlanned(ctx, e, w, name, id, r)
}

// EraseTags is managedlv.EraseTags.
//
//go:fix inline
func EraseTags(v model.Volume, but ...string) []string {
	return managedlv.EraseTags(v, but...)
}

// VolumeOf is managedlv.OfHold.
//
//go:fix inline
func VolumeOf(h model.Hold) model.Volume {
	return managedlv.OfHold(h)
}

// Device is managedlv.Device.
//
//go:fix inline
func Device(name string) string {
	return managedlv.Device(name)
}

// VGOf is managedlv.VGOf.
//
//go:fix inline
func VGOf(volume string) string {
	return managedlv.VGOf(volume)
}

// SplitName is managedlv.SplitName.
//
//go:fix inline
func SplitName(name string) (vg, lv string, err error) {
	return managedlv.SplitName(name)
}

// CheckCurrent is managedlv.CheckCurrent.
//
//go:fix inline
func CheckCurrent(v model.Volume) error {
	return managedlv.CheckCurrent(v)
}

// CheckTemplate is managedlv.CheckTemplate.
//
//go:fix inline
func CheckTemplate(below model.Volume) error {
	return managedlv.CheckTemplate(below)
}

// CheckPlain is managedlv.CheckPlain.
//
//go:fix inline
func CheckPlain(v model.Volume) error {
	return managedlv.CheckPlain(v)
}

// CheckWatchdogs is Deps.Restarts.CheckWatchdogs.
//
//go:fix inline
func (d Deps) CheckWatchdogs(ctx context.Context, vg string, matters func(host string) bool) error {
	return d.Restarts().CheckWatchdogs(ctx, vg, matters)
}

// ErrZeroing is managedlv.ErrZeroing.
var ErrZeroing = managedlv.ErrZeroing

// Zeroer is managedlv.Zeroer.
//
//go:fix inline
type Zeroer = managedlv.Zeroer

// CheckZeroing is refuse.InvalidZeroing.
//
//go:fix inline
func CheckZeroing(o api.Zeroing) error {
	return refuse.InvalidZeroing(o)
}

// StatePaused is guestdisk.StatePaused.
//
//go:fix inline
const StatePaused = guestdisk.StatePaused

// StateRunning is guestdisk.StateRunning.
//
//go:fix inline
const StateRunning = guestdisk.StateRunning

// JobOut is guestdisk.JobOut.
//
//go:fix inline
const JobOut = guestdisk.JobOut

// JobIn is guestdisk.JobIn.
//
//go:fix inline
const JobIn = guestdisk.JobIn
