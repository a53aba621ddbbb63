package provision

import (
	"cmp"
	"fmt"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/platform"
)

// What room costs a Linux guest of its own memory, in bytes, and the share of it that room may cost by default.
const (
	// cpuCost is a generous figure for the kernel's data about a possible CPU, of which Linux 6.12 reserves 264 KiB at boot.
	cpuCost = 2 << 20
	// memoryCost is mostly a bounce buffer of 64 MiB, which Linux reserves as soon as memory can lie above 4 GiB.
	memoryCost = 70 << 20
	// costShare is the reciprocal of 2%.
	costShare = 50
	// highQ35 is the size from which a Q35 guest has memory above 4 GiB (pc_q35_init in QEMU), and so the bounce buffer anyway.
	highQ35 = 2816 << 20
)

// UsualRoom returns the maxima that suit a Linux guest of a size, each 0 if the guest gets no such room. The costs do not add up,
// because a guest that can afford the bounce buffer has memory above 4 GiB, and so has that buffer anyway.
func (c Cluster) UsualRoom(size api.GuestSize, machine string) (room api.GuestSize) {
	const leastCPUs, mostCPUs = 8, 128
	budget := size.Memory / costShare

	cpus := min(max(4*size.CPUs, leastCPUs), mostCPUs, cmp.Or(c.mostCPUs(), mostCPUs))
	if cpus > size.CPUs && int64(cpus-size.CPUs)*cpuCost <= budget {
		room.CPUs = cpus
	}
	memory := min(8*size.Memory, max(c.largestMemory(), 2*size.Memory), c.mostRoom())
	isFree := platform.Family(machine) == platform.Q35 && size.Memory >= highQ35
	isAffordable := isFree || memoryCost <= budget
	if memory > size.Memory && isAffordable {
		room.Memory = copyplan.RoundUp(memory, managedlv.Mebibyte)
	}
	return room
}

// mostCPUs returns what all hosts allow a guest to have, or 0 if none states a limit.
func (c Cluster) mostCPUs() (most int) {
	for _, host := range c.Hosts {
		if host.MaxCPUs != 0 {
			most = min(cmp.Or(most, host.MaxCPUs), host.MaxCPUs)
		}
	}
	return most
}

func (c Cluster) describeMostCPUs() string {
	const withoutIOMMU = 255
	if most := c.mostCPUs(); most > withoutIOMMU {
		return fmt.Sprintf("%d, or %d for a guest with an IOMMU", withoutIOMMU, most)
	}
	return fmt.Sprint(c.mostCPUs())
}

// largestMemory returns that of the largest host in bytes, rounded down to whole gibibytes.
func (c Cluster) largestMemory() (largest int64) {
	const gibibyte = 1 << 30
	for _, host := range c.Hosts {
		largest = max(largest, host.Memory)
	}
	return largest - largest%gibibyte
}

// mostRoom returns the largest maximum of memory. More than a host has could exceed the addresses of its processors.
func (c Cluster) mostRoom() int64 {
	const addressable = 256 << 30 // with 39 bits, beside the slots and the PCI windows
	return max(c.largestMemory(), addressable)
}

// CheckRoom refuses maxima with which a guest could not start on all hosts. Each can be 0.
func (c Cluster) CheckRoom(room api.GuestSize) error {
	if room.CPUs < 0 || room.Memory < 0 {
		return refuse.BadRequest("the maximum of CPUs or memory is negative; specify at least what the guest has")
	}
	if room.Memory > c.mostRoom() {
		return refuse.Unsupported("a maximum of %s of memory is more than the hosts can provide; specify at most %dG",
			api.FormatSize(room.Memory), c.mostRoom()>>30)
	}
	return c.Check(Spec{CPUs: room.CPUs})
}

// AddRoom lets a new guest grow while it runs. By default, a Linux guest gets the usual room for CPUs. It gets none for memory, because
// that needs a NUMA cell, and neither virsh nor virt-xml can change the memory of a guest that has one.
func (d *Draft) AddRoom(s Spec, wanted api.GuestSize) error {
	if err := d.CheckRoom(wanted); err != nil {
		return err
	}
	edit := domainedit.Edit{MaxCPUs: wanted.CPUs, MaxMemory: copyplan.RoundUp(wanted.Memory, managedlv.Mebibyte)}
	if !s.Windows {
		usual := d.UsualRoom(api.GuestSize{CPUs: s.CPUs, Memory: s.Memory}, d.Domain.OS.Type.Machine)
		edit.MaxCPUs = cmp.Or(edit.MaxCPUs, usual.CPUs)
	}

	text, err := d.Domain.Marshal()
	if err != nil {
		return err
	}
	edited, err := edit.Apply([]byte(text))
	if err != nil {
		return err
	}
	d.Domain = &libvirtxml.Domain{}
	return d.Domain.Unmarshal(string(edited))
}
