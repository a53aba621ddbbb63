package provision

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/refuse"
)

// Spec is what every command asks of a new guest.
type Spec struct {
	Name, VG     string // VG is optional
	CPU, Machine string // as requested; optional
	Legacy       bool   // prefer i440FX to Q35
	Memory       int64  // bytes
	CPUs         int
	UEFI, TPM    bool
	// SecureBoot enrolls the usual keys, so that UEFI boots only signed systems.
	SecureBoot bool
	HA, Start  bool
	Windows    bool
	UUID       string   // optional
	Tags       []string // sorted
}

// DefaultMemory is the memory of a new guest, in bytes, unless it is specified.
const DefaultMemory = 1 << 30

// OSWindows is the value of --os for Windows.
const OSWindows = "windows"

// CheckOS refuses an unknown value of --os.
func CheckOS(os string) error {
	if os != "" && os != "linux" && os != OSWindows {
		return refuse.BadRequest("unknown operating system %q; specify linux or windows", os)
	}
	return nil
}

// CheckSize refuses an impossible size of memory, in bytes, or number of CPUs.
func CheckSize(memory int64, cpus int) error {
	const leastMemory = 16 << 20
	switch {
	case memory < leastMemory || memory > 1<<50:
		return refuse.BadRequest("invalid memory size of %s; specify at least %s, with a unit such as 2G",
			api.FormatSize(memory), api.FormatSize(leastMemory))
	case cpus < 1:
		return refuse.BadRequest("invalid number of CPUs %d; specify at least 1", cpus)
	}
	return nil
}

// GuestTags checks and sorts all tags of one guest. The result is never nil.
func GuestTags(tags []string) ([]string, error) {
	tags = append([]string{}, api.SortedSet(tags)...)
	if len(tags) > api.MaxTags {
		return nil, refuse.BadRequest("a guest can have at most %d tags; remove some", api.MaxTags)
	}
	return tags, api.CheckTags(tags...)
}
