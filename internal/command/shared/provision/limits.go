package provision

import (
	"context"
	"strings"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/internal/peer/hosts"
)

// CheckCPUWeight refuses a weight with which one of the hosts could not start the guest, and warns of those that would ignore it.
func (d *Draft) CheckCPUWeight(limits api.LimitChange) error {
	if !limits.HasCPUWeight() {
		return nil
	}
	if hosts := d.Lacking(func(h platform.Host) bool { return h.Cgroups != platform.CgroupsWithoutCPU }); hosts != "" {
		return refuse.Unsupported("%s could not start a guest with a CPU weight; enable the cgroup controller cpu there, or omit --cpu-weight",
			hosts)
	}
	if hosts := d.Lacking(func(h platform.Host) bool { return h.Cgroups != platform.CgroupsAbsent }); hosts != "" {
		d.Warnings = append(d.Warnings, "the CPU weight has no effect on "+hosts+", where no cgroup controller is enabled")
	}
	return nil
}

// SetLimits gives a new guest its limits.
func (d *Draft) SetLimits(limits api.LimitChange) error {
	if err := limits.Check(); err != nil {
		return err
	}
	d.additions.Limits = limits
	return d.CheckCPUWeight(limits)
}

// AddSpareDrive gives a new guest an empty CD drive, because the buses of the chipset cannot hot-plug one.
func (d *Draft) AddSpareDrive() {
	hasIDE := platform.Family(d.Domain.OS.Type.Machine) == platform.I440FX
	d.additions.CDDrive, d.additions.CDSlot = domainedit.SpareDrive(hasIDE)
}

// checkNetworkLimit refuses a new limit with which one of the hosts could not start the guest.
func (k Base) checkNetworkLimit(ctx context.Context, c Cluster, i domainedit.Interface) error {
	if !i.SetsLimit || i.Limit == 0 {
		return nil
	}
	var problems hosts.Problems
	for n, h := range c.Hosts {
		if len(h.NoShaping) > 0 {
			problems.Add(c.Names[n], strings.Join(h.NoShaping, ", "))
		}
	}
	if problems.Any() {
		const format = "%s could not start a guest with a network limit, because the kernel lacks %s"
		return refuse.Unsupported("%s; omit limit=", problems.Describe(format))
	}
	if i.Type != "network" {
		return nil
	}

	text, err := k.Virt.Network(ctx, i.Network)
	if err != nil {
		return err
	}
	var network libvirtxml.Network
	if err := network.Unmarshal(text); err != nil {
		return err
	}
	if network.Forward != nil && network.Forward.Mode == "hostdev" {
		return refuse.Unsupported("network %s passes devices through, so the host cannot limit their traffic; omit limit=", i.Network)
	}
	return nil
}
