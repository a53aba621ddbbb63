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
	anonymous   = regexp.MustCompile(`^disk(\.(local|swap|config|eph\d+))?$`)
	notInLVName = regexp.MustCompile(`[^A-Za-z0-9._+-]+`)
)

// longestVolumeName is LVM's limit for "vg/lv", in which dashes count twice.
const longestVolumeName = 124

// of returns the volume or file for a disk. It is named after the source, or GUEST-TARGET if that name is invalid, anonymous or
// that of another disk of the move.
func (to destination) of(p movePlan, d moveDisk) string {
	parent, base := to.vg+strings.TrimSuffix(to.dir, "/")+"/", filepath.Base(d.Volume)
	if to.name != "" {
		return parent + to.name
	}
	if to.vg != "" && !d.fromFile() {
		return parent + base
	}
	name := imageExtension.ReplaceAllString(base, "")
	fallback := strings.TrimLeft(notInLVName.ReplaceAllString(d.Users[0].Guest+"-"+d.target(), "_"), "-")
	if to.dir != "" {
		if name, fallback = name+"."+d.ToFormat, fallback+"."+d.ToFormat; d.fromFile() && d.Format == d.ToFormat {
			name = base
		}
	} else if _, _, err := deps.SplitName(parent + name); err != nil || len(parent+name)+strings.Count(parent+name, "-") > longestVolumeName {
		name = fallback
	}
	taken := slices.ContainsFunc(p.Disks, func(other moveDisk) bool { return other.Dest == parent+name })
	if taken || to.dir == "" && anonymous.MatchString(base) {
		name = fallback
	}
	return parent + name
}
