package guestfiles

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/backup/guestfs"
)

// libguestfs takes /dev/vdb in a guest's fstab for its second drive. That is another disk if an earlier one is not in the backup, or
// is on another bus.

// kernelDevice matches a disk or partition that is named by its position. The groups are the driver and the letters.
var kernelDevice = regexp.MustCompile(`^/dev/(hd|sd|vd|xvd)([a-z]+)[0-9]*$`)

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

// mistakes reports whether libguestfs would take another disk for a source in the guest's fstab.
func (r *Reader) mistakes(source string) bool {
	match := kernelDevice.FindStringSubmatch(source)
	if match == nil {
		return false
	}
	const letters = 26
	index := -1
	for _, letter := range match[2] {
		index = (index+1)*letters + int(letter-'a')
		if index >= len(r.Drives) {
			return true
		}
	}
	return r.Drives[index].Position != guestfs.Position{Virtio: isVirtio(match[1]), Index: index}
}
