package api

import "time"

// RouteLoad reports the processor, disk and network counters of all hosts and running guests.
const RouteLoad = "/v1/cluster/load" // GET -> []HostLoad

// HostLoad is one sample of the counters of a host and its running guests.
type HostLoad struct {
	Host     string                  `json:"host"`
	Time     time.Time               `json:"time,omitzero"`      // of the sample, by the host's clock; absent if the host did not answer
	CPUs     int                     `json:"cpus,omitempty"`     // number of logical processors
	Counters *LoadCounters           `json:"counters,omitempty"` // of the host's processors, physical disks and physical interfaces
	Guests   map[string]LoadCounters `json:"guests,omitempty"`   // by UUID; a paused guest is absent
	Problem  string                  `json:"problem,omitempty"`  // why something is missing

	Memory     int64 `json:"memory,omitempty"`      // bytes that the host has
	MemoryUsed int64 `json:"memory_used,omitempty"` // those of them that are not available to new guests
}

// LoadCounters are cumulative. Two samples yield a rate only if they have the same host and epoch, and the counter has
// not decreased. A counter that could not be read is absent.
type LoadCounters struct {
	Epoch   string   `json:"epoch"`             // changes when the counters restart or a host's devices change
	CPU     *int64   `json:"cpu,omitempty"`     // milliseconds of processor time, summed over all processors
	Disk    *Traffic `json:"disk,omitempty"`    // absent while a guest hangs, or is busy with another libvirt operation
	Network *Traffic `json:"network,omitempty"` // absent for a guest without an interface that libvirt can measure

	// The remaining fields describe a guest.
	Name       string                  `json:"name,omitempty"`
	Tags       []string                `json:"tags,omitempty"`       // sorted
	Time       time.Time               `json:"time,omitzero"`        // at which this guest was read, by the host's clock
	CPUs       int                     `json:"cpus,omitempty"`       // number of virtual processors
	CPUWait    *int64                  `json:"cpu_wait,omitempty"`   // milliseconds that they have waited for a processor, summed
	Memory     *int64                  `json:"memory,omitempty"`     // resident bytes of its QEMU; not cumulative
	Disks      map[string]DiskCounters `json:"disks,omitempty"`      // by target
	Interfaces map[string]Traffic      `json:"interfaces,omitempty"` // by MAC address
	Limits     map[string]LimitCounter `json:"limits,omitempty"`     // by a key that changes with the devices that a limit covers
	Problem    string                  `json:"problem,omitempty"`    // why counters are missing
}

// DiskCounters count the completed requests of a guest to one disk.
type DiskCounters struct {
	Read  RequestCounters `json:"read"`
	Write RequestCounters `json:"write"`
}

// RequestCounters count the requests of one direction.
type RequestCounters struct {
	Requests int64 `json:"requests"` // completed requests
	Bytes    int64 `json:"bytes"`    // the bytes that they have transferred
	Time     int64 `json:"time"`     // microseconds that they have taken, including the wait for a limit
}

// The resources of a guest that can have limits.
const (
	LimitedCPU     = "cpu"
	LimitedDisk    = "disk"
	LimitedNetwork = "network"
)

// LimitCounter is one limit of a running guest. The guest is at the limit while Used grows by about Rate in each second.
type LimitCounter struct {
	Resource string `json:"resource"` // "cpu", "disk" or "network"
	Rate     int64  `json:"rate"`     // allowed milliseconds of processor time, requests or bytes per second
	Used     int64  `json:"used"`     // cumulative, in the same unit
}

// Traffic counts the data that a host or guest has transferred.
type Traffic struct {
	In  int64 `json:"in"`  // bytes read or received
	Out int64 `json:"out"` // bytes written or sent
}
