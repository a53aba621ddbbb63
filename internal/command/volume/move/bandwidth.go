package move

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/managedlv"
)

// The mirrors of a running guest run side by side, and beside the job that copies their backing images. They get equal shares
// of the limit rather than shares by size, because the mirror of a small disk must also outrun the guest's writes. For the same
// reason, a synchronized mirror keeps its share. Only those of the job and of a seed, which the guest only reads, go to the others.

// jobBandwidth returns the limit of the job in MiB/s, or 0 for none.
func (p movePlan) jobBandwidth() int64 {
	if p.Bandwidth == 0 || !p.hasLiveDisks() {
		return p.Bandwidth
	}
	return max(1, p.Bandwidth/p.bandwidthShares())
}

// mirrorBandwidth returns the first limit of each mirror in bytes per second, or 0 for none.
func (p movePlan) mirrorBandwidth() int64 {
	if p.Bandwidth == 0 {
		return 0
	}
	return p.shareAmong(p.bandwidthShares())
}

func (p movePlan) bandwidthShares() int64 {
	shares := int64(len(p.Disks))
	if p.Relocation != nil && len(p.Relocation.Images) > 0 {
		shares++
	}
	return shares
}

// shareAmong returns one share of the limit in bytes per second. It is one byte short, which distinguishes it from the whole
// mebibytes that an administrator sets with 'virsh blockjob'.
func (p movePlan) shareAmong(copies int64) int64 { return p.Bandwidth*managedlv.Mebibyte/copies - 1 }

// isSmallerShare reports whether a mirror's limit is one that the move has set while there were more copies.
func (p movePlan) isSmallerShare(limit, copies int64) bool {
	for earlier := copies + 1; earlier <= p.bandwidthShares(); earlier++ {
		if limit == p.shareAmong(earlier) {
			return true
		}
	}
	return false
}

// shareBandwidth gives the shares of completed copies to the remaining mirrors.
func (k mover) shareBandwidth(ctx context.Context, r *moveRun) error {
	plan := r.Plan
	isShared := plan.Bandwidth > 0 && plan.hasLiveDisks() && plan.bandwidthShares() > 1
	if !isShared {
		return nil
	}
	targets, err := k.unfinishedMirrors(plan)
	if err != nil {
		return err
	}

	copies := int64(len(targets))
	if plan.Relocation != nil && plan.hasJob() {
		report, err := k.Jobs.Status(ctx, r.Key)
		if err != nil {
			return err
		}
		if report.State == job.Running {
			copies++
		}
	}
	if copies == plan.bandwidthShares() {
		return nil
	}

	for _, target := range targets {
		mirror, err := k.Virt.BlockJob(ctx, plan.UUID, target)
		if err != nil {
			return err
		}
		if !plan.isSmallerShare(mirror.Bandwidth, copies) {
			continue
		}
		if err := k.Virt.LimitBlockJob(ctx, plan.UUID, target, plan.shareAmong(copies)); err != nil {
			return err
		}
	}
	return nil
}

// unfinishedMirrors returns the targets of the disks whose mirrors have something to copy, or can get more.
func (k mover) unfinishedMirrors(plan movePlan) (targets []string, _ error) {
	for _, disk := range plan.Disks {
		status, err := k.observeLive(plan, disk, model.VolumeID{})
		if err != nil {
			return nil, err
		}
		isFinished := status.synchronized && status.isSeed
		if status.mirroring && !isFinished {
			targets = append(targets, disk.target())
		}
	}
	return targets, nil
}
