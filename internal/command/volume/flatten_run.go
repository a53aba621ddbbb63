package volume

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/libvirt/running"
)

func (k volumeFlatten) Start(ctx context.Context, c command.Command, p flattenPlan) (err error) {
	w := activation.Work{Key: c.Key}
	var v model.Volume
	if p.User == nil {
		v, err = k.Engine.Acquire(ctx, w, p.Volume, model.RoleWritable)
	} else {
		v, err = k.Engine.Lookup(ctx, p.Volume)
	}
	if err == nil {
		err = deps.Unreplaced(v, p.ID)
	}
	if err != nil || !p.copies() {
		return err
	}
	content, err := k.flattenable(ctx, p, v) // checked again under the lock
	if err != nil || !needsCopy(content) {
		return err
	}
	if !slices.Equal(layerNames(content.Backing), p.Backing) {
		return deps.InUse("its backing chain changed after the command was submitted; repeat the command")
	}
	need, err := k.room(ctx, p, content)
	if err == nil {
		_, err = k.MakeRoom(ctx, w, v, need)
	}
	switch {
	case err != nil:
		return err
	case p.User != nil:
		return k.startPull(ctx, p, cmp.Or(p.Bandwidth, v.RestoringRate()))
	}
	return k.startOffline(ctx, w, content, p)
}

func (k volumeFlatten) startOffline(ctx context.Context, w activation.Work, v storage.Volume, p flattenPlan) error {
	managed := slices.DeleteFunc(slices.Clone(v.Backing), func(l storage.Layer) bool { return !k.managed(ctx, l) })
	if err := k.AcquireLayers(ctx, w, managed); err != nil {
		return err
	}
	if err := k.declareAgain(ctx, v); err != nil {
		return err
	}
	if err := k.Engine.EntrustLinks(ctx, w); err != nil {
		return err
	}
	copying := job.Step{Argv: step.FlattenStep(v, p.Bytes, cmp.Or(p.Bandwidth, v.RestoringRate())), Phase: "copying", Bytes: p.Bytes}
	return deps.StartJob(ctx, k.Jobs, w.Key, "flatten "+v.Name(), append(job.Steps("", step.SameStep(v.Volume)), copying))
}

func (k volumeFlatten) startPull(ctx context.Context, p flattenPlan, bandwidth int64) error {
	switch disk, _, err := k.liveDisk(ctx, p); {
	case err != nil, pulling(disk):
		return err
	case disk == nil:
		return deps.InUse("guest %s no longer runs with it on %s; repeat the command", p.User.Guest, k.Host)
	}
	if err := k.ActivatePaused(ctx, p.User.UUID); err != nil {
		return err
	}
	if err := k.recordLink(ctx, p); err != nil {
		return err
	}
	return k.Virt.BlockPull(ctx, p.User.UUID, p.User.Target, bandwidth)
}

func pulling(d *domain.Disk) bool { return d != nil && d.Job.Type == "pull" }

// liveDisk returns the planned disk, or nil if the planned QEMU no longer runs with the volume here. It asks libvirt first,
// which answers only after it has processed a request that timed out.
func (k volumeFlatten) liveDisk(ctx context.Context, p flattenPlan) (*domain.Disk, rpc.BlockJob, error) {
	job, unanswered := k.Virt.BlockJob(ctx, p.User.UUID, p.User.Target)
	now, err := k.Guests.Observe()
	g, present := now.ByUUID[p.User.UUID]
	switch {
	case err != nil:
		return nil, job, deps.Undetermined("cannot determine which guests are running on %s: %v", k.Host, err)
	case !present, g.Alive == running.Gone, p.PID != 0 && g.PID != p.PID:
		return nil, job, nil
	case deps.Retryable(ctx, unanswered):
		return nil, job, unanswered
	}
	dom, err := domain.ParseStatus(g.XML)
	if err != nil {
		return nil, job, deps.Undetermined("cannot read the disks of guest %s: %v", g.Name, err)
	}
	for _, d := range dom.Disks {
		if d.Target != p.User.Target {
			continue
		}
		at, err := k.IsAt(d.Source, p.Volume, p.ID)
		if err != nil {
			return nil, job, err
		}
		if at {
			return &d, job, nil
		}
	}
	return nil, job, nil
}

func (k volumeFlatten) Status(ctx context.Context, c command.Command, p flattenPlan) (s command.Status, _ error) {
	s.Where = command.Ended
	switch {
	case !p.copies():
		return s, nil
	case p.User == nil:
		s, _ = deps.JobStatus(ctx, k.Jobs, c.Key)
	default:
		disk, job, err := k.liveDisk(ctx, p)
		if err != nil {
			s.Where, s.Reason = command.Unknown, api.OneLine(err.Error())
		} else if pulling(disk) {
			s.Where, s.Progress.Done, s.Progress.Total = command.Running, job.Done, job.End
		}
	}
	s.Progress.Phase = "copying"
	return s, nil
}

func (k volumeFlatten) Cancel(ctx context.Context, c command.Command) error {
	var p flattenPlan
	if err := deps.DecodeKnownPlan(c, &p); err != nil {
		return err
	}
	if p.User == nil {
		return k.Jobs.Stop(ctx, c.Key)
	}
	if disk, _, err := k.liveDisk(ctx, p); !pulling(disk) {
		return err
	}
	return k.Virt.AbortBlockJob(ctx, p.User.UUID, p.User.Target)
}
