package volume

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/libvirt/running"
)

func (k volumeFlatten) start(ctx context.Context, r *flattenRun) error {
	work := r.Owner()
	volume, err := k.heldVolume(ctx, work, r.Plan)
	if err != nil {
		return err
	}
	if !r.Plan.copies() {
		return nil
	}

	// The checks of Plan are repeated under the lock.
	content, err := k.flattenable(ctx, r.Plan, volume)
	if err != nil {
		return err
	}
	if !needsCopy(content) {
		return nil
	}
	if !slices.Equal(layerNames(content.Backing), r.Plan.Backing) {
		return refuse.InUse("its backing chain changed after the command was submitted; repeat the command")
	}

	need, err := k.room(ctx, r.Plan, content)
	if err != nil {
		return err
	}
	if _, err := k.Destinations().MakeRoom(ctx, work, volume, need); err != nil {
		return err
	}

	if r.Plan.live() {
		return k.startPull(ctx, r.Plan, cmp.Or(r.Plan.Bandwidth, volume.RestoringRate()))
	}
	return k.startJob(ctx, work, r.Plan, content)
}

// heldVolume returns the planned volume. It acquires an idle one; any other is held by its guest.
func (k volumeFlatten) heldVolume(ctx context.Context, work activation.Owner, plan flattenPlan) (model.Volume, error) {
	if plan.live() {
		return managedlv.LookupPlanned(ctx, k.Engine, plan.Volume, plan.ID)
	}
	return managedlv.AcquirePlanned(ctx, k.Engine, work, plan.Volume, plan.ID, model.RoleWritable)
}

// startJob acquires the backing chain of an idle volume, and starts the job that copies it.
func (k volumeFlatten) startJob(ctx context.Context, work activation.Owner, plan flattenPlan, content storage.Volume) error {
	var managed []storage.Layer
	for _, layer := range content.Backing {
		if k.managed(ctx, layer) {
			managed = append(managed, layer)
		}
	}
	if err := k.Sources().AcquireLayers(ctx, work, managed); err != nil {
		return err
	}

	// An unflushed pull is undone first, in the definitions and in the header. The header then overrules the link tag,
	// which is safe because the job changes the header only after the data.
	if err := k.declareAgain(ctx, work.Key, content); err != nil {
		return err
	}
	if err := k.Engine.PrepareLinksForExternalWriter(ctx, work); err != nil {
		return err
	}

	bandwidth := cmp.Or(plan.Bandwidth, content.RestoringRate())
	copying := job.Step{Argv: step.FlattenStep(content, plan.Bytes, bandwidth), Phase: phaseCopying, Bytes: plan.Bytes}
	steps := append(job.Steps("", step.SameStep(content.Volume)), copying)
	return jobrun.Start(ctx, k.Jobs, work.Key, "flatten "+content.Name(), steps)
}

// startPull starts the block pull, unless one is running.
func (k volumeFlatten) startPull(ctx context.Context, plan flattenPlan, bandwidth int64) error {
	disk, _, err := k.liveDisk(ctx, plan)
	if err != nil {
		return err
	}
	if disk == nil {
		return refuse.InUse("guest %s no longer runs with it on %s; repeat the command", plan.User.Guest, k.Host)
	}
	if pulling(disk) {
		return nil
	}

	if err := k.PausedGuests().ActivatePaused(ctx, plan.User.UUID); err != nil {
		return err
	}
	if err := k.recordLink(ctx, plan); err != nil {
		return err
	}
	return k.Virt.BlockPull(ctx, plan.User.UUID, plan.User.Target, bandwidth)
}

// pulling reports whether a disk, which may be nil, has a block pull.
func pulling(disk *domain.Disk) bool { return disk != nil && disk.Job.Type == "pull" }

// liveDisk returns the planned disk and its block job. The disk is nil if the planned QEMU no longer runs with the volume here.
// It asks libvirt first, which answers only after it has processed a request that timed out.
func (k volumeFlatten) liveDisk(ctx context.Context, plan flattenPlan) (*domain.Disk, rpc.BlockJob, error) {
	blockJob, libvirtErr := k.Virt.BlockJob(ctx, plan.User.UUID, plan.User.Target)
	observed, err := k.Guests.Observe()
	if err != nil {
		return nil, blockJob, refuse.Undetermined("cannot determine which guests are running on %s: %v", k.Host, err)
	}

	guest, present := observed.ByUUID[plan.User.UUID]
	if !present || guest.Alive == running.Gone {
		return nil, blockJob, nil
	}
	restarted := plan.PID != 0 && guest.PID != plan.PID
	if restarted {
		return nil, blockJob, nil
	}
	if kind.IsTransient(ctx, libvirtErr) {
		return nil, blockJob, libvirtErr
	}

	dom, err := domain.ParseStatus(guest.XML)
	if err != nil {
		return nil, blockJob, refuse.Undetermined("cannot read the disks of guest %s: %v", guest.Name, err)
	}
	for _, disk := range dom.Disks {
		if disk.Target != plan.User.Target {
			continue
		}
		onVolume, err := k.GuestDisks().IsAt(disk.Source, plan.Volume, plan.ID)
		if err != nil {
			return nil, blockJob, err
		}
		if onVolume {
			return &disk, blockJob, nil
		}
	}
	return nil, blockJob, nil
}

// phaseCopying is the only phase that a flatten shows.
const phaseCopying = "copying"

func (k volumeFlatten) jobStatus(ctx context.Context, r *flattenRun) (command.Status, error) {
	status, _ := kind.JobStatus(ctx, k.Jobs, r.Key)
	status.Progress.Phase = phaseCopying
	return status, nil
}

func (k volumeFlatten) pullStatus(ctx context.Context, r *flattenRun) (command.Status, error) {
	progress := model.Progress{Phase: phaseCopying}
	disk, blockJob, err := k.liveDisk(ctx, r.Plan)
	if err != nil {
		return command.Status{State: command.Unknown, Reason: api.OneLine(err.Error()), Progress: progress}, nil
	}
	if !pulling(disk) {
		return command.Status{State: command.Ended, Progress: progress}, nil
	}
	progress.Done = blockJob.Done
	progress.Total = blockJob.End
	return command.Status{State: command.Running, Progress: progress}, nil
}

func (k volumeFlatten) abortPull(ctx context.Context, r *flattenRun) error {
	disk, _, err := k.liveDisk(ctx, r.Plan)
	if err != nil {
		return err
	}
	if !pulling(disk) {
		return nil
	}
	return k.Virt.AbortBlockJob(ctx, r.Plan.User.UUID, r.Plan.User.Target)
}
