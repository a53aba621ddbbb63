package api

import (
	"fmt"
	"strings"
)

// The limits that libvirt 9.0 and later accept on every host.
const (
	// MaxDiskLimit is QEMU's, for both requests and bytes per second.
	MaxDiskLimit int64 = 1e15
	// MaxNetworkLimit is in bytes per second. Open vSwitch stores kilobits in 32 bits.
	MaxNetworkLimit int64 = 511 << 30
	// MinRate is the lowest limit in bytes per second, and the unit of a network limit.
	MinRate int64 = 1 << 10
	// MinCPUWeight is that of cgroup v1, which libvirt 9.0 also demands with v2.
	MinCPUWeight = 2
	// MaxCPUWeight is that of cgroup v2.
	MaxCPUWeight = 10_000
)

// NoLimit is the text with which a user removes a limit.
const NoLimit = "none"

// LimitChange changes the limits of a guest as a whole.
type LimitChange struct {
	DiskLimit *DiskLimit `json:"disk_limit,omitempty"` // replaces all limits of its disks; an empty object removes them
	// Its share of a host whose CPUs are all busy, from 2 to 10000. 0 restores the default, which is 100 with cgroup v2.
	CPUWeight *int `json:"cpu_weight,omitempty"`
}

// DiskLimit is one budget for the reads and writes of all disks of a guest. What is absent is unlimited.
type DiskLimit struct {
	IOPS  int64 `json:"iops,omitempty"`  // requests per second
	Bytes int64 `json:"bytes,omitempty"` // per second
}

// String returns the limit as --disk-limit takes it, or "" for none.
func (l DiskLimit) String() string {
	var parts []string
	if l.IOPS != 0 {
		parts = append(parts, fmt.Sprint(l.IOPS, "iops"))
	}
	if l.Bytes != 0 {
		parts = append(parts, FormatLimit(l.Bytes))
	}
	return strings.Join(parts, ",")
}

// FormatLimit returns a number of bytes exactly, and as an option takes it, such as "200M".
func FormatLimit(bytes int64) string {
	unit := 0
	for bytes != 0 && bytes%1024 == 0 {
		bytes /= 1024
		unit++
	}
	return fmt.Sprintf("%d%c", bytes, "BKMGTPE"[unit])
}

// Check refuses a limit that libvirt would refuse.
func (l DiskLimit) Check() error {
	if l.IOPS < 0 || l.IOPS > MaxDiskLimit {
		return Errorf(KindBadRequest, "the disk limit is out of range; specify from 1iops to %diops", MaxDiskLimit)
	}
	if l.Bytes != 0 && (l.Bytes < MinRate || l.Bytes > MaxDiskLimit) {
		return Errorf(KindBadRequest, "the disk limit is out of range; specify from %s to %s per second",
			FormatLimit(MinRate), FormatLimit(MaxDiskLimit))
	}
	return nil
}

// Check refuses a value that the libvirt of some host would refuse.
func (c LimitChange) Check() error {
	if c.DiskLimit != nil {
		if err := c.DiskLimit.Check(); err != nil {
			return err
		}
	}
	if c.HasCPUWeight() && (*c.CPUWeight < MinCPUWeight || *c.CPUWeight > MaxCPUWeight) {
		return Errorf(KindBadRequest, "the CPU weight %d is out of range; specify from %d to %d", *c.CPUWeight, MinCPUWeight, MaxCPUWeight)
	}
	return nil
}

// HasCPUWeight reports whether the change gives the guest a weight, rather than the default.
func (c LimitChange) HasCPUWeight() bool { return c.CPUWeight != nil && *c.CPUWeight != 0 }
