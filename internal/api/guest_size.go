package api

// GuestSize is a number of CPUs and an amount of memory.
type GuestSize struct {
	CPUs   int   `json:"cpus,omitempty"`   // number of virtual CPUs
	Memory int64 `json:"memory,omitempty"` // bytes
}

// DetailLive is the PlannedChange.Detail of a number of CPUs or a size of memory that the running guest has without a restart.
const DetailLive = "at once"

// Limits returns what a guest that has started with these settings can grow to. That is its size if it has no room.
func (s GuestSettings) Limits() GuestSize {
	return GuestSize{CPUs: max(s.CPUs, s.MaxCPUs), Memory: max(s.Memory, s.MaxMemory)}
}
