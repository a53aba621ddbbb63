package move

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
)

// The mirrors of a running guest run side by side, and beside the job that copies their backing images. They get equal shares
// of the limit rather than shares by size, because the mirror of a small disk must also outrun the guest's writes. The share of
// one that has nothing to copy goes to the other mirrors. The limit of the job cannot change.

// jobBandwidth returns the limit of the job in MiB/s, or 0 for none.
func (p movePlan) jobBandwidth() int64 {
	if p.Bandwidth == 0 || !p.hasLiveDisks() {
		return p.Bandwidth
	}
	return max(1, p.Bandwidth/p.bandwidthShares())
}

// mirrorBandwidth returns the first limit of each mirror in bytes per second, or 0 for none.
func (p movePlan) mirrorBandwidth() int64 { return p.Bandwidth * deps.Mebibyte / p.bandwidthShares() }

func (p movePlan) bandwidthShares() int64 {
	shares := int64(len(p.Disks))
	if p.Relocation != nil && len(p.Relocation.Images) > 0 {
		shares++
	}
	return shares
}

// isShare reports whether the move can have given a mirror that limit. Any other one comes from 'virsh blockjob'.
func (p movePlan) isShare(bandwidth int64) bool {
	for shares := range p.bandwidthShares() {
		if bandwidth == p.Bandwidth*deps.Mebibyte/(shares+1) {
			return true
		}
	}
	return false
}

// shareBandwidth divides the limit among the copies that have work now.
func (k mover) shareBandwidth(ctx context.Context, cmd command.Command, plan movePlan) error {
	isShared := plan.Bandwidth > 0 && plan.hasLiveDisks() && plan.bandwidthShares() > 1
	if !isShared {
		return nil
	}
	limits, err := k.busyMirrors(ctx, plan)
	if err != nil {
		return err
	}

	shares := int64(len(limits))
	if plan.Relocation != nil && plan.hasJob() {
		report, err := k.Jobs.Status(ctx, cmd.Key)
		if err != nil {
			return err
		}
		if report.State == job.Running {
			shares++
		}
	}

	for target, limit := range limits {
		share := plan.Bandwidth * deps.Mebibyte / shares
		if limit == share || !plan.isShare(limit) {
			continue
		}
		if err := k.Virt.LimitBlockJob(ctx, plan.UUID, target, share); err != nil {
			return err
		}
	}
	return nil
}

// busyMirrors returns the limit of each mirror that has something to copy, by the target of its disk. A synchronized one is
// among them while it lags behind the guest's writes.
func (k mover) busyMirrors(ctx context.Context, plan movePlan) (map[string]int64, error) {
	limits := map[string]int64{}
	for _, disk := range plan.Disks {
		status, err := k.observeLive(plan, disk, model.VolumeID{})
		if err != nil {
			return nil, err
		}
		if !status.mirroring {
			continue
		}
		mirror, err := k.Virt.BlockJob(ctx, plan.UUID, disk.target())
		if err != nil {
			return nil, err
		}
		isIdle := status.synchronized && mirror.Done == mirror.End
		if mirror.Found && !isIdle {
			limits[disk.target()] = mirror.Bandwidth
		}
	}
	return limits, nil
}
