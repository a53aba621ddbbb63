package domain

import (
	"cmp"
	"encoding/xml"
	"errors"
	"slices"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/base/memo"
)

// defaultPeriod is the kernel's period of a processor quota, in microseconds.
const defaultPeriod = 100_000

// Metering is what a status file contributes to the load of a guest. A limit of 0 is none.
type Metering struct {
	Tags []string // sorted
	// Threads has the thread ID of each online virtual processor. Emulated ones can share a thread.
	Threads []int
	// GuestQuota and ThreadQuota are the milliseconds of processor time per second for all of QEMU, and for each virtual processor.
	GuestQuota, ThreadQuota int64
	HasDisks                bool // other than removable drives
	// Devices are the block devices to which its disks write.
	Devices    []string
	Budgets    []DiskBudget
	Interfaces []MeteredInterface
}

// DiskBudget has the limits that some disks share.
type DiskBudget struct {
	Targets []string
	libvirtxml.DomainDiskIOTune
}

// MeteredInterface is an interface of a running guest.
type MeteredInterface struct {
	MAC    string
	Device string // on the host
	// In and Out limit the bytes per second that the guest receives and sends.
	In, Out int64
}

type meteredStatus struct {
	Threads []struct {
		ID int `xml:"pid,attr"`
	} `xml:"vcpus>vcpu"`
	Tags []struct {
		XMLName xml.Name
		Tags    []string `xml:"tag"`
	} `xml:"domain>metadata>tags"`
	CPU struct {
		Quota        int64 `xml:"quota"`
		Period       int64 `xml:"period"`
		GlobalQuota  int64 `xml:"global_quota"`
		GlobalPeriod int64 `xml:"global_period"`
	} `xml:"domain>cputune"`
	Groups []libvirtxml.DomainDiskIOTune `xml:"domain>throttlegroups>throttlegroup"`
	Disks  []struct {
		Device  string                       `xml:"device,attr"`
		Source  meteredDevice                `xml:"source"`
		Target  meteredDevice                `xml:"target"`
		Tune    *libvirtxml.DomainDiskIOTune `xml:"iotune"`
		Filters []throttleFilter             `xml:"throttlefilters>throttlefilter"`
	} `xml:"domain>devices>disk"`
	Interfaces []struct {
		MAC    libvirtxml.DomainInterfaceMAC `xml:"mac"`
		Target meteredDevice                 `xml:"target"`
		Own    *meteredBandwidth             `xml:"bandwidth"`
		// Actual includes the limits of the network's port group.
		Actual *meteredBandwidth `xml:"actual>bandwidth"`
	} `xml:"domain>devices>interface"`
}

type meteredDevice struct {
	Name string `xml:"dev,attr"`
}

type throttleFilter struct {
	Group string `xml:"group,attr"`
}

type meteredBandwidth struct {
	In  meteredRate `xml:"inbound"`
	Out meteredRate `xml:"outbound"`
}

type meteredRate struct {
	Kilobytes int64 `xml:"average,attr"` // libvirt passes it to tc as "kbps", which is 1,000 bytes per second
}

var parsedMeterings memo.Cache[Metering]

// ParseMetering reads a status file. Callers must not modify the result.
func ParseMetering(status []byte) (Metering, error) {
	return parsedMeterings.Parse(status, parseMetering)
}

func parseMetering(doc []byte) (Metering, error) {
	var status meteredStatus
	if xml.Unmarshal(doc, &status) != nil {
		return Metering{}, errors.New("its status file cannot be read") // the decoder's message may quote a secret
	}
	m := Metering{
		GuestQuota:  quotaPerSecond(status.CPU.GlobalQuota, status.CPU.GlobalPeriod),
		ThreadQuota: quotaPerSecond(status.CPU.Quota, status.CPU.Period),
		Budgets:     status.budgets(),
	}
	for _, thread := range status.Threads {
		m.Threads = append(m.Threads, thread.ID)
	}
	for _, found := range status.Tags {
		if found.XMLName.Space == TagsNamespace {
			m.Tags = ValidTags(found.Tags)
		}
	}
	for _, disk := range status.Disks {
		m.HasDisks = m.HasDisks || (disk.Device != "cdrom" && disk.Device != "floppy")
		if disk.Source.Name != "" {
			m.Devices = append(m.Devices, disk.Source.Name)
		}
	}
	for _, i := range status.Interfaces {
		limits := cmp.Or(i.Actual, i.Own, &meteredBandwidth{})
		m.Interfaces = append(m.Interfaces, MeteredInterface{
			MAC: i.MAC.Address, Device: i.Target.Name, In: 1000 * limits.In.Kilobytes, Out: 1000 * limits.Out.Kilobytes,
		})
	}
	return m, nil
}

// quotaPerSecond converts the microseconds of a quota and its period. libvirt writes none as a negative or a huge quota.
func quotaPerSecond(quota, period int64) int64 {
	const unlimited = 1<<44 - 1 // VIR_CGROUP_CPU_QUOTA_MAX
	if quota <= 0 || quota >= unlimited {
		return 0
	}
	return 1000 * quota / cmp.Or(period, defaultPeriod)
}

// budgets joins the disks that have the same group name, or a filter for the same throttle group.
func (s meteredStatus) budgets() []DiskBudget {
	var all []DiskBudget
	for _, disk := range s.Disks {
		if disk.Tune == nil {
			continue
		}
		group := disk.Tune.GroupName
		i := slices.IndexFunc(all, func(b DiskBudget) bool { return group != "" && b.GroupName == group })
		if i < 0 {
			i = len(all)
			all = append(all, DiskBudget{DomainDiskIOTune: *disk.Tune})
		}
		all[i].Targets = append(all[i].Targets, disk.Target.Name)
	}

	for _, group := range s.Groups {
		budget := DiskBudget{DomainDiskIOTune: group}
		for _, disk := range s.Disks {
			if slices.Contains(disk.Filters, throttleFilter{group.GroupName}) {
				budget.Targets = append(budget.Targets, disk.Target.Name)
			}
		}
		all = append(all, budget)
	}
	return all
}
