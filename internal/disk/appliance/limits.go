package appliance

import (
	"fmt"

	"virtlvm/internal/base/limit"
)

// Limits on the parts of a source, far above those of any real one. docs/reference/limits.md lists them.
const (
	maxText              = 4 << 20 // bytes in a descriptor or manifest
	maxElements          = 50_000
	maxAttributes        = 100_000
	maxElementAttributes = 256
	maxDepth             = 64
	maxLines             = 10_000
	maxLine              = 32 << 10  // bytes in a setting of Proxmox
	maxOptions           = 10_000    // in all settings of Proxmox
	maxUnread            = 768 << 10 // bytes; see Guest.unread
	maxArchiveHeaders    = 4 << 20   // bytes
	maxManifests         = 4
	maxFiles             = 8192 // with the extents of all disks
)

// No name or value that a parser uses is longer than these, in bytes. Licences and scripts are, but only their presence matters.
const (
	longestName  = 256
	longestValue = 4096
)

func clip(text string, length int) string { return text[:min(len(text), length)] }

// exceeded completes an error of package limit, if there is one.
func exceeded(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w; check the file, and remove what the guest does not need", err)
}

// atMost returns an error that follows the name of a file if a count is above its limit.
func atMost(count, most int, parts string) error { return exceeded(limit.Check(count, most, parts)) }
