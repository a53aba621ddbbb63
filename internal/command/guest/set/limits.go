package set

import (
	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain/derive"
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
	return new(derive.DefaultCPUWeight)
}
