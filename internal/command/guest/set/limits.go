package set

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/platform"
)

// planLimits plans the disk limit and the CPU weight. The limit of an interface is planned with that interface.
func (k guestSet) planLimits(plan *setPlan, change api.LimitChange) error {
	if err := change.Check(); err != nil {
		return err
	}
	plan.Edit.Limits = change
	if plan.Live == nil {
		return nil
	}

	plan.Live.Limits = change
	if change.CPUWeight != nil && *change.CPUWeight == 0 {
		plan.Live.Limits.CPUWeight = k.defaultCPUWeight()
	}
	return nil
}

// defaultCPUWeight returns what a running guest gets in place of its weight, which libvirt cannot remove. It is nil where no
// weight is in effect.
func (k guestSet) defaultCPUWeight() *int {
	switch platform.ReadCgroups(k.Resolver.Root) {
	case platform.CgroupsV1:
		return new(platform.CgroupsV1Weight)
	case platform.CgroupsAbsent, platform.CgroupsWithoutCPU:
		return nil
	}
	return new(domainedit.DefaultCPUWeight)
}

// limitsCopiedGuest reports whether a plan only limits a guest whose disks another command is copying. That can take hours, during
// which a limit is needed most. Both can go on, because each derives its change of the definition in the guest's turn.
func (k guestSet) limitsCopiedGuest(ctx context.Context, plan setPlan) bool {
	if !plan.OnlyLimits || k.Commands() == nil {
		return false
	}
	return slices.ContainsFunc(k.Commands().Executing(ctx), func(c command.Command) bool { return command.CopiesDisksOf(c, plan.UUID) })
}

// checkJobs refuses a guest that libvirt is working on, unless the plan can go on beside that job.
func (k guestSet) checkJobs(ctx context.Context, plan setPlan) error {
	live, err := k.Local().Active(plan.Guest)
	isActive := live.State == guestdisk.StateRunning || live.State == guestdisk.StatePaused
	isBackedUp := api.KindOf(err) == api.KindInUse && isActive && live.Job.Async == domain.JobBackup
	if isBackedUp && k.limitsCopiedGuest(ctx, plan) {
		return nil
	}
	return err
}
