package move

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/command/shared/deps"
)

// destination is where the administrator wants a disk: in a VG or a directory, optionally with a name.
type destination struct{ vg, dir, name string }

var (
	imageExtension = regexp.MustCompile(`(?i)\.(qcow2?|raw|img)$`)
	// anonymous matches the file names that OpenStack gives to the disks of all guests.
	anonymousName = regexp.MustCompile(`^disk(\.(local|swap|config|eph\d+))?$`)
	notInLVName   = regexp.MustCompile(`[^A-Za-z0-9._+-]+`)
)

// longestVolumeName is LVM's limit for "vg/lv", in which dashes count twice.
const longestVolumeName = 124

// nameFor returns the volume or file for a disk. It is named after the source, or GUEST-TARGET if that name is invalid, anonymous or
// that of another disk of the move.
func (to destination) nameFor(plan movePlan, disk moveDisk) string {
	parent, base := to.vg+strings.TrimSuffix(to.dir, "/")+"/", filepath.Base(disk.Volume)
	if to.name != "" {
		return parent + to.name
	}
	if to.vg != "" && !disk.fromFile() {
		return parent + base
	}
	name := imageExtension.ReplaceAllString(base, "")
	fallback := strings.TrimLeft(notInLVName.ReplaceAllString(disk.Users[0].Guest+"-"+disk.target(), "_"), "-")
	if to.dir != "" {
		if name, fallback = name+"."+disk.ToFormat, fallback+"."+disk.ToFormat; disk.fromFile() && disk.Format == disk.ToFormat {
			name = base
		}
	} else if _, _, err := deps.SplitName(parent + name); err != nil || len(parent+name)+strings.Count(parent+name, "-") > longestVolumeName {
		name = fallback
	}
	taken := slices.ContainsFunc(plan.Disks, func(other moveDisk) bool { return other.Dest == parent+name })
	if taken || to.dir == "" && anonymousName.MatchString(base) {
		name = fallback
	}
	return parent + name
}
