package guestfiles

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/backup/guestfs"
	"virtlvm/internal/base/limit"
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

const (
	letters     = 26
	maxElements = 200_000 // as in any definition
)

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

// SectorSizes returns the logical sector size of each disk in a guest's definition, in bytes. A partition table counts in them.
func SectorSizes(definition []byte) (byTarget map[string]int, _ error) {
	var guest struct {
		Disks []struct {
			Target struct {
				Dev string `xml:"dev,attr"`
			} `xml:"target"`
			BlockIO struct {
				Logical int `xml:"logical_block_size,attr"`
			} `xml:"blockio"`
		} `xml:"devices>disk"`
	}
	if err := limit.XML(definition, maxElements, 2*maxElements); err != nil {
		return nil, fmt.Errorf("the definition %w", err)
	}
	if err := xml.Unmarshal(definition, &guest); err != nil {
		return nil, err
	}
	byTarget = map[string]int{}
	for _, d := range guest.Disks {
		byTarget[d.Target.Dev] = cmp.Or(d.BlockIO.Logical, guestfs.SmallSector)
	}
	return byTarget, nil
}
