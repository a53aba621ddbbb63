package importer

import (
	"fmt"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/appliance"
	"virtlvm/internal/libvirt/platform"
)

// An import never fails for a limit or for room: it drops what a host could not provide, and says so.

func (h *hardware) drop(format string, args ...any) {
	h.Import.Dropped = append(h.Import.Dropped, fmt.Sprintf(format, args...))
}

// setProcessors gives the guest the topology of its source, with the CPUs that could be hot-plugged there.
func (h *hardware) setProcessors() {
	g := h.source
	all := g.CPUs
	switch {
	case g.MaxCPUs == 0:
	case h.CheckRoom(api.GuestSize{CPUs: g.MaxCPUs}) != nil:
		h.drop("the room for %d CPUs, which not all hosts allow", g.MaxCPUs)
		g.Cores = g.CPUs
		g.Threads = 1
	default:
		all = g.MaxCPUs
		h.Domain.VCPU.Current = uint(g.CPUs)
		h.Domain.VCPU.Value = uint(all)
	}
	h.Domain.CPU.Topology = &libvirtxml.DomainCPUTopology{Sockets: all / g.Cores / g.Threads, Cores: g.Cores, Threads: g.Threads}
}

// setLimits keeps the CPU weight and the limits of the disks.
func (h *hardware) setLimits() error {
	var limits api.LimitChange
	if weight := h.source.CPUWeight; weight != 0 {
		if hosts := h.Lacking(func(host platform.Host) bool { return host.Cgroups != platform.CgroupsWithoutCPU }); hosts != "" {
			h.drop("the CPU weight, for which %s would need the cgroup controller cpu", hosts)
		} else {
			limits.CPUWeight = &weight
		}
	}

	disks := h.source.Disks
	budget := api.DiskLimit{
		IOPS:  h.sharedLimit("requests", func(d appliance.Disk) int64 { return d.Limit.IOPS }),
		Bytes: h.sharedLimit("bytes", func(d appliance.Disk) int64 { return d.Limit.Bytes }),
	}
	if budget != (api.DiskLimit{}) {
		limits.DiskLimit = &budget
		if len(disks) > 1 {
			h.Import.Replaced = append(h.Import.Replaced, "the disks share the sum of their limits, "+budget.String())
		}
	}
	return h.SetLimits(limits)
}

// sharedLimit adds up one kind of limit, because a guest has one budget for all its disks. It returns 0 if a disk is unlimited,
// which the budget would slow down.
func (h *hardware) sharedLimit(unit string, of func(appliance.Disk) int64) (sum int64) {
	isComplete := true
	for _, d := range h.source.Disks {
		sum += of(d)
		isComplete = isComplete && of(d) != 0
	}
	if sum != 0 && !isComplete {
		h.drop("the limit on %s per second, which only some disks have (see 'virtlvm guest set --disk-limit')", unit)
		return 0
	}
	return min(sum, api.MaxDiskLimit)
}

// networkLimit returns the limit that the interface with an index keeps.
func (h *hardware) networkLimit(index int) int64 {
	limit := h.source.NICs[index].Limit
	if hosts := h.Lacking(func(host platform.Host) bool { return len(host.NoShaping) == 0 }); limit != 0 && hosts != "" {
		h.drop("the limit of interface %d, which the kernel of %s cannot apply", index+1, hosts)
		return 0
	}
	return limit
}
