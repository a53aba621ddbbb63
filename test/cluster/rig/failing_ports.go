package rig

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/test/cluster"
)

// addFaults lets Fault fail the calls of commands that pass through neither the daemon's runner nor its transport.
func addFaults(c *cluster.Cluster, d *deps.Deps) {
	d.Virt = failingVirt{d.Virt, c}
	d.Virsh = failingVirsh{d.Virsh, c}
	d.LUNs = failingLUNs{d.LUNs, c}
	d.Engine = failingLookup{d.Engine, c}
}

func unlessFailed[T any](ctx context.Context, c *cluster.Cluster, what string, call func() (T, error)) (none T, _ error) {
	if err := c.FaultOf(ctx, what); err != nil {
		return none, err
	}
	return call()
}

func doUnlessFailed(ctx context.Context, c *cluster.Cluster, what string, call func() error) error {
	if err := c.FaultOf(ctx, what); err != nil {
		return err
	}
	return call()
}

type failingVirsh struct {
	next run.Runner
	c    *cluster.Cluster
}

func (f failingVirsh) Run(ctx context.Context, cmd run.Cmd) (run.Result, error) {
	return unlessFailed(ctx, f.c, "virsh Run", func() (run.Result, error) { return f.next.Run(ctx, cmd) })
}

type failingLUNs struct {
	deps.LUNs
	c *cluster.Cluster
}

func (f failingLUNs) Run(ctx context.Context, argv ...string) error {
	return doUnlessFailed(ctx, f.c, "LVM Run", func() error { return f.LUNs.Run(ctx, argv...) })
}

// failingLookup also fails the lookups that a command's view would answer, because on a slow host the view expires.
type failingLookup struct {
	deps.Engine
	c *cluster.Cluster
}

func (f failingLookup) Lookup(ctx context.Context, name string) (model.Volume, error) {
	return unlessFailed(ctx, f.c, cluster.LVMQuery, func() (model.Volume, error) { return f.Engine.Lookup(ctx, name) })
}

// failingVirt does not embed its interface, so that it cannot miss a new method.
type failingVirt struct {
	next deps.Virt
	c    *cluster.Cluster
}

func (f failingVirt) AbortBlockJob(ctx context.Context, uuid, target string) error {
	return doUnlessFailed(ctx, f.c, "libvirt AbortBlockJob", func() error { return f.next.AbortBlockJob(ctx, uuid, target) })
}

func (f failingVirt) AbortJob(ctx context.Context, uuid string) error {
	return doUnlessFailed(ctx, f.c, "libvirt AbortJob", func() error { return f.next.AbortJob(ctx, uuid) })
}

func (f failingVirt) ActivateDisks(ctx context.Context, uuid string) error {
	return doUnlessFailed(ctx, f.c, "libvirt ActivateDisks", func() error { return f.next.ActivateDisks(ctx, uuid) })
}

func (f failingVirt) Active(ctx context.Context, uuid string) (bool, error) {
	return unlessFailed(ctx, f.c, "libvirt Active", func() (bool, error) { return f.next.Active(ctx, uuid) })
}

func (f failingVirt) ActiveNetworks(ctx context.Context) ([]string, error) {
	return unlessFailed(ctx, f.c, "libvirt ActiveNetworks", func() ([]string, error) { return f.next.ActiveNetworks(ctx) })
}

func (f failingVirt) ActivePools(ctx context.Context) ([]string, error) {
	return unlessFailed(ctx, f.c, "libvirt ActivePools", func() ([]string, error) { return f.next.ActivePools(ctx) })
}

func (f failingVirt) Addresses(ctx context.Context, uuid string) ([]api.GuestAddress, error) {
	return unlessFailed(ctx, f.c, "libvirt Addresses", func() ([]api.GuestAddress, error) { return f.next.Addresses(ctx, uuid) })
}

func (f failingVirt) AttachDisk(ctx context.Context, uuid string, disk rpc.Disk, where rpc.Where) error {
	return doUnlessFailed(ctx, f.c, "libvirt AttachDisk", func() error { return f.next.AttachDisk(ctx, uuid, disk, where) })
}

func (f failingVirt) AwaitOperation(ctx context.Context, uuid string) error {
	return doUnlessFailed(ctx, f.c, "libvirt AwaitOperation", func() error { return f.next.AwaitOperation(ctx, uuid) })
}

func (f failingVirt) BlockCommit(ctx context.Context, uuid, target string, depth int) error {
	return doUnlessFailed(ctx, f.c, "libvirt BlockCommit", func() error { return f.next.BlockCommit(ctx, uuid, target, depth) })
}

func (f failingVirt) BlockCopy(ctx context.Context, uuid, target, device, format string, bandwidth int64, backing ...string) error {
	return doUnlessFailed(ctx, f.c, "libvirt BlockCopy", func() error {
		return f.next.BlockCopy(ctx, uuid, target, device, format, bandwidth, backing...)
	})
}

func (f failingVirt) BlockJob(ctx context.Context, uuid, target string) (rpc.BlockJob, error) {
	return unlessFailed(ctx, f.c, "libvirt BlockJob", func() (rpc.BlockJob, error) { return f.next.BlockJob(ctx, uuid, target) })
}

func (f failingVirt) LimitBlockJob(ctx context.Context, uuid, target string, bandwidth int64) error {
	return doUnlessFailed(ctx, f.c, "libvirt LimitBlockJob", func() error { return f.next.LimitBlockJob(ctx, uuid, target, bandwidth) })
}

func (f failingVirt) BlockPull(ctx context.Context, uuid, target string, bandwidth int64) error {
	return doUnlessFailed(ctx, f.c, "libvirt BlockPull", func() error { return f.next.BlockPull(ctx, uuid, target, bandwidth) })
}

func (f failingVirt) BlockResize(ctx context.Context, uuid, target string, size int64) error {
	return doUnlessFailed(ctx, f.c, "libvirt BlockResize", func() error { return f.next.BlockResize(ctx, uuid, target, size) })
}

func (f failingVirt) Capacity(ctx context.Context, uuid, target string) (int64, error) {
	return unlessFailed(ctx, f.c, "libvirt Capacity", func() (int64, error) { return f.next.Capacity(ctx, uuid, target) })
}

func (f failingVirt) ChangedSince(ctx context.Context, uuid, checkpoint string) (int64, error) {
	return unlessFailed(ctx, f.c, "libvirt ChangedSince", func() (int64, error) { return f.next.ChangedSince(ctx, uuid, checkpoint) })
}

func (f failingVirt) Checkpoints(ctx context.Context, uuid string) (int, error) {
	return unlessFailed(ctx, f.c, "libvirt Checkpoints", func() (int, error) { return f.next.Checkpoints(ctx, uuid) })
}

func (f failingVirt) CompletedJob(ctx context.Context, uuid string) (rpc.Job, error) {
	return unlessFailed(ctx, f.c, "libvirt CompletedJob", func() (rpc.Job, error) { return f.next.CompletedJob(ctx, uuid) })
}

func (f failingVirt) Confine(ctx context.Context, uuid, target string, writable ...string) error {
	return doUnlessFailed(ctx, f.c, "libvirt Confine", func() error { return f.next.Confine(ctx, uuid, target, writable...) })
}

func (f failingVirt) Define(ctx context.Context, xml string) error {
	return doUnlessFailed(ctx, f.c, "libvirt Define", func() error { return f.next.Define(ctx, xml) })
}

func (f failingVirt) DefineCheckpoint(ctx context.Context, uuid, target, name string) (bool, error) {
	return unlessFailed(ctx, f.c, "libvirt DefineCheckpoint", func() (bool, error) {
		return f.next.DefineCheckpoint(ctx, uuid, target, name)
	})
}

func (f failingVirt) DetachDisk(ctx context.Context, uuid string, disk rpc.Disk, where rpc.Where) error {
	return doUnlessFailed(ctx, f.c, "libvirt DetachDisk", func() error { return f.next.DetachDisk(ctx, uuid, disk, where) })
}

func (f failingVirt) Drive(ctx context.Context, uuid, target string, where rpc.Where) (string, error) {
	return unlessFailed(ctx, f.c, "libvirt Drive", func() (string, error) { return f.next.Drive(ctx, uuid, target, where) })
}

func (f failingVirt) EditLive(ctx context.Context, uuid string, e domainedit.Edit) error {
	return doUnlessFailed(ctx, f.c, "libvirt EditLive", func() error { return f.next.EditLive(ctx, uuid, e) })
}

func (f failingVirt) FindSecret(ctx context.Context, id string) ([]byte, error) {
	return unlessFailed(ctx, f.c, "libvirt FindSecret", func() ([]byte, error) { return f.next.FindSecret(ctx, id) })
}

func (f failingVirt) FlushDisks(ctx context.Context, uuid string) error {
	return doUnlessFailed(ctx, f.c, "libvirt FlushDisks", func() error { return f.next.FlushDisks(ctx, uuid) })
}

func (f failingVirt) ForgetCheckpoints(ctx context.Context, uuid, prefix string) error {
	return doUnlessFailed(ctx, f.c, "libvirt ForgetCheckpoints", func() error { return f.next.ForgetCheckpoints(ctx, uuid, prefix) })
}

func (f failingVirt) Freeze(ctx context.Context, uuid string) error {
	return doUnlessFailed(ctx, f.c, "libvirt Freeze", func() error { return f.next.Freeze(ctx, uuid) })
}

func (f failingVirt) JobStats(ctx context.Context, uuid string) (rpc.Job, error) {
	return unlessFailed(ctx, f.c, "libvirt JobStats", func() (rpc.Job, error) { return f.next.JobStats(ctx, uuid) })
}

func (f failingVirt) LibraryVersion(ctx context.Context) (uint64, error) {
	return unlessFailed(ctx, f.c, "libvirt LibraryVersion", func() (uint64, error) { return f.next.LibraryVersion(ctx) })
}

func (f failingVirt) Migratable(ctx context.Context, uuid string, where rpc.Where) ([]byte, error) {
	return unlessFailed(ctx, f.c, "libvirt Migratable", func() ([]byte, error) { return f.next.Migratable(ctx, uuid, where) })
}

func (f failingVirt) Network(ctx context.Context, name string) (string, error) {
	return unlessFailed(ctx, f.c, "libvirt Network", func() (string, error) { return f.next.Network(ctx, name) })
}

func (f failingVirt) Passphrase(ctx context.Context, e api.Encryption) ([]byte, error) {
	return unlessFailed(ctx, f.c, "libvirt Passphrase", func() ([]byte, error) { return f.next.Passphrase(ctx, e) })
}

func (f failingVirt) Pivot(ctx context.Context, uuid, target string) error {
	return doUnlessFailed(ctx, f.c, "libvirt Pivot", func() error { return f.next.Pivot(ctx, uuid, target) })
}

func (f failingVirt) Platform(ctx context.Context) (platform.Host, error) {
	return unlessFailed(ctx, f.c, "libvirt Platform", func() (platform.Host, error) { return f.next.Platform(ctx) })
}

func (f failingVirt) Provides(ctx context.Context, needs platform.Virtual) error {
	return doUnlessFailed(ctx, f.c, "libvirt Provides", func() error { return f.next.Provides(ctx, needs) })
}

func (f failingVirt) RedefineDisk(ctx context.Context, uuid, target string, from, to rpc.DiskSource) error {
	return doUnlessFailed(ctx, f.c, "libvirt RedefineDisk", func() error { return f.next.RedefineDisk(ctx, uuid, target, from, to) })
}

func (f failingVirt) RemoveBitmap(ctx context.Context, uuid, target, name string, backing ...string) error {
	return doUnlessFailed(ctx, f.c, "libvirt RemoveBitmap", func() error {
		return f.next.RemoveBitmap(ctx, uuid, target, name, backing...)
	})
}

func (f failingVirt) ResumeAfterNoSpace(ctx context.Context, uuid string, ready func(disk string) bool) (bool, error) {
	return unlessFailed(ctx, f.c, "libvirt ResumeAfterNoSpace", func() (bool, error) {
		return f.next.ResumeAfterNoSpace(ctx, uuid, ready)
	})
}

func (f failingVirt) SecretUUID(ctx context.Context, e api.Encryption) (string, error) {
	return unlessFailed(ctx, f.c, "libvirt SecretUUID", func() (string, error) { return f.next.SecretUUID(ctx, e) })
}

func (f failingVirt) SetMaxDowntime(ctx context.Context, uuid string, d time.Duration) error {
	return doUnlessFailed(ctx, f.c, "libvirt SetMaxDowntime", func() error { return f.next.SetMaxDowntime(ctx, uuid, d) })
}

func (f failingVirt) Resume(ctx context.Context, uuid string) error {
	return doUnlessFailed(ctx, f.c, "libvirt Resume", func() error { return f.next.Resume(ctx, uuid) })
}

func (f failingVirt) SetPaused(ctx context.Context, uuid string, paused bool) error {
	return doUnlessFailed(ctx, f.c, "libvirt SetPaused", func() error { return f.next.SetPaused(ctx, uuid, paused) })
}

func (f failingVirt) SwitchToOverlays(ctx context.Context, uuid string, targets []string, overlays map[string]api.Image) error {
	return doUnlessFailed(ctx, f.c, "libvirt SwitchToOverlays", func() error {
		return f.next.SwitchToOverlays(ctx, uuid, targets, overlays)
	})
}

func (f failingVirt) Thaw(ctx context.Context, uuid string) error {
	return doUnlessFailed(ctx, f.c, "libvirt Thaw", func() error { return f.next.Thaw(ctx, uuid) })
}

func (f failingVirt) Purge(ctx context.Context, uuid string) error {
	return doUnlessFailed(ctx, f.c, "libvirt Purge", func() error { return f.next.Purge(ctx, uuid) })
}

func (f failingVirt) Rename(ctx context.Context, uuid, name string) error {
	return doUnlessFailed(ctx, f.c, "libvirt Rename", func() error { return f.next.Rename(ctx, uuid, name) })
}

func (f failingVirt) Undefine(ctx context.Context, uuid string) error {
	return doUnlessFailed(ctx, f.c, "libvirt Undefine", func() error { return f.next.Undefine(ctx, uuid) })
}

func (f failingVirt) UpdateDrive(ctx context.Context, uuid, element string, where rpc.Where) error {
	return doUnlessFailed(ctx, f.c, "libvirt UpdateDrive", func() error { return f.next.UpdateDrive(ctx, uuid, element, where) })
}

func (f failingVirt) Validate(ctx context.Context, xml string) error {
	return doUnlessFailed(ctx, f.c, "libvirt Validate", func() error { return f.next.Validate(ctx, xml) })
}

func (f failingVirt) Written(ctx context.Context, uuid, target string) (int64, error) {
	return unlessFailed(ctx, f.c, "libvirt Written", func() (int64, error) { return f.next.Written(ctx, uuid, target) })
}

// failingSteps is failingVirt for jobs.
type failingSteps struct {
	next step.Libvirt
	c    *cluster.Cluster
}

func (f failingSteps) AbortJob(ctx context.Context, uuid string) error {
	return doUnlessFailed(ctx, f.c, "libvirt AbortJob", func() error { return f.next.AbortJob(ctx, uuid) })
}

func (f failingSteps) AddBitmap(ctx context.Context, uuid, target, name string) error {
	return doUnlessFailed(ctx, f.c, "libvirt AddBitmap", func() error { return f.next.AddBitmap(ctx, uuid, target, name) })
}

func (f failingSteps) BeginBackup(ctx context.Context, uuid, doc string) error {
	return doUnlessFailed(ctx, f.c, "libvirt BeginBackup", func() error { return f.next.BeginBackup(ctx, uuid, doc) })
}

func (f failingSteps) CompletedJob(ctx context.Context, uuid string) (rpc.Job, error) {
	return unlessFailed(ctx, f.c, "libvirt CompletedJob", func() (rpc.Job, error) { return f.next.CompletedJob(ctx, uuid) })
}

func (f failingSteps) CopyBitmap(ctx context.Context, uuid, target, from, to string) error {
	return doUnlessFailed(ctx, f.c, "libvirt CopyBitmap", func() error { return f.next.CopyBitmap(ctx, uuid, target, from, to) })
}

func (f failingSteps) Freeze(ctx context.Context, uuid string) error {
	return doUnlessFailed(ctx, f.c, "libvirt Freeze", func() error { return f.next.Freeze(ctx, uuid) })
}

func (f failingSteps) JobStats(ctx context.Context, uuid string) (rpc.Job, error) {
	return unlessFailed(ctx, f.c, "libvirt JobStats", func() (rpc.Job, error) { return f.next.JobStats(ctx, uuid) })
}

func (f failingSteps) Passphrase(ctx context.Context, e api.Encryption) ([]byte, error) {
	return unlessFailed(ctx, f.c, "libvirt Passphrase", func() ([]byte, error) { return f.next.Passphrase(ctx, e) })
}

func (f failingSteps) RemoveBitmap(ctx context.Context, uuid, target, name string, backing ...string) error {
	return doUnlessFailed(ctx, f.c, "libvirt RemoveBitmap", func() error {
		return f.next.RemoveBitmap(ctx, uuid, target, name, backing...)
	})
}

func (f failingSteps) Thaw(ctx context.Context, uuid string) error {
	return doUnlessFailed(ctx, f.c, "libvirt Thaw", func() error { return f.next.Thaw(ctx, uuid) })
}

func (f failingSteps) TryBoot(ctx context.Context, xml string, timeout time.Duration) (rpc.Boot, error) {
	return unlessFailed(ctx, f.c, "libvirt TryBoot", func() (rpc.Boot, error) { return f.next.TryBoot(ctx, xml, timeout) })
}

func (f failingSteps) DefineCheckpoint(ctx context.Context, uuid, target, name string) (bool, error) {
	return unlessFailed(ctx, f.c, "libvirt DefineCheckpoint", func() (bool, error) {
		return f.next.DefineCheckpoint(ctx, uuid, target, name)
	})
}

func (f failingVirt) TryStart(ctx context.Context, hardware platform.Virtual) error {
	return doUnlessFailed(ctx, f.c, "libvirt TryStart", func() error { return f.next.TryStart(ctx, hardware) })
}
