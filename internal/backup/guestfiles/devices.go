package guestfiles

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/backup/guestfs"
)

// kernelDevice matches a disk or partition that is named by its position. The groups are the driver, the letters and the
// number.
var kernelDevice = regexp.MustCompile(`^/dev/(hd|sd|vd|xvd)([a-z]{1,3})([0-9]*)$`)

// Position returns where Linux puts the disk with a target, among those with all the targets.
func Position(target string, all []string) guestfs.Position {
	position := guestfs.Position{Virtio: isVirtio(target)}
	for _, other := range slices.Compact(slices.Sorted(slices.Values(all))) {
		isEarlier := cmp.Or(cmp.Compare(len(other), len(target)), cmp.Compare(other, target)) < 0
		if isEarlier && isVirtio(other) == position.Virtio {
			position.Index++
		}
	}
	return position
}

func isVirtio(name string) bool { return strings.HasPrefix(name, "vd") }

const letters = 26

// byPosition returns the appliance's name for a disk or partition that matches kernelDevice, or "" if that disk is not open.
func (r *Reader) byPosition(match []string) string {
	wanted := guestfs.Position{Virtio: isVirtio(match[1]), Index: -1}
	for _, letter := range match[2] {
		wanted.Index = (wanted.Index+1)*letters + int(letter-'a')
	}
	drive := slices.IndexFunc(r.Drives, func(d guestfs.Drive) bool { return d.Position == wanted })
	if drive < 0 {
		return ""
	}
	return driveName(drive) + match[3]
}

// driveName returns the appliance's name for the drive with an index.
func driveName(drive int) string {
	var name string
	for ; drive >= 0; drive = drive/letters - 1 {
		name = string(rune('a'+drive%letters)) + name
	}
	return "/dev/sd" + name
}
