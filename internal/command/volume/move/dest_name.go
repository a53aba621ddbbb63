package move

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/command/shared/managedlv"
)

// destination is where the administrator wants a disk: in a VG or a directory, optionally with a name.
type destination struct{ vg, dir, name string }

var (
	imageExtension = regexp.MustCompile(`(?i)\.(qcow2?|raw|img)$`)
	// anonymousName matches the file names that OpenStack gives to the disks of all guests.
	anonymousName = regexp.MustCompile(`^disk(\.(local|swap|config|eph\d+))?$`)
	notInLVName   = regexp.MustCompile(`[^A-Za-z0-9._+-]+`)
)

// longestVolumeName is LVM's limit for "vg/lv", in which dashes count twice.
const longestVolumeName = 124

// nameFor returns the volume or file for a disk. It is named after the source, or GUEST-TARGET if that name is invalid,
// anonymous, that of a device or that of another disk of the move.
func (to destination) nameFor(plan movePlan, disk moveDisk) string {
	parent := to.vg + strings.TrimSuffix(to.dir, "/") + "/"
	sourceName := filepath.Base(disk.Volume)
	if to.name != "" {
		return parent + to.name
	}
	if to.vg != "" && !disk.fromFile() {
		return parent + sourceName
	}

	preferred := parent + imageExtension.ReplaceAllString(sourceName, "")
	fallback := parent + strings.TrimLeft(notInLVName.ReplaceAllString(disk.Users[0].Guest+"-"+disk.target(), "_"), "-")
	if to.dir != "" {
		preferred += "." + disk.ToFormat
		fallback += "." + disk.ToFormat
		if disk.fromFile() && !disk.changesFormat() {
			preferred = parent + sourceName // the file keeps its extension
		}
	} else if disk.fromDevice() || !isValidVolumeName(preferred) || anonymousName.MatchString(sourceName) {
		return fallback
	}

	if slices.ContainsFunc(plan.Disks, func(other moveDisk) bool { return other.Dest == preferred }) {
		return fallback
	}
	return preferred
}

// isValidVolumeName reports whether LVM accepts a name of the form "vg/lv".
func isValidVolumeName(name string) bool {
	_, _, err := managedlv.SplitName(name)
	return err == nil && len(name)+strings.Count(name, "-") <= longestVolumeName
}
