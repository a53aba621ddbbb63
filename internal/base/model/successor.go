package model

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// UnknownDevice is LVM's name for the device of a physical volume that this host does not see.
const UnknownDevice = "[unknown]"

// CheckPresent fails if the listing of a volume has extents on a missing LUN.
func (v Volume) CheckPresent() error {
	if slices.ContainsFunc(v.Segments, func(s Segment) bool { return strings.Contains(s.Devices, UnknownDevice) }) {
		return errors.New("one of its LUNs is missing")
	}
	return nil
}

// Successors returns the volumes that can have the data of a superseded one: the current ones of its disk, and its copies.
func (disks Disks) Successors(v Volume) []Volume {
	_, isIncomplete := v.HasTagOf(TagIncomplete) // its own data is worthless
	if !v.HasTag(TagSuperseded) || isIncomplete {
		return nil
	}
	successors := disks.Current(disks.Of(v).ID)
	for _, other := range disks {
		_, isIncomplete := other.HasTagOf(TagIncomplete)
		if other.CopyOf(v) && !isIncomplete && !other.HasTag(TagSuperseded) {
			successors = append(successors, other)
		}
	}
	slices.SortStableFunc(successors, func(a, b Volume) int { return cmp.Compare(a.Name(), b.Name()) })
	return slices.CompactFunc(successors, func(a, b Volume) bool { return a.ID == b.ID })
}

// CheckSuccessors fails if a volume has successors, and none of them can be read together with its backing images. A VG that
// lacks a LUN still lists the volumes on it. read judges one volume.
func (disks Disks) CheckSuccessors(v Volume, read func(Volume) error) error {
	var first error
	for _, successor := range disks.Successors(v) {
		err := disks.checkChain(successor, read)
		if err == nil {
			return nil
		}
		first = cmp.Or(first, err)
	}
	return first
}

func (disks Disks) checkChain(v Volume, read func(Volume) error) error {
	for range len(disks) { // tags can form a loop
		if err := read(v); err != nil {
			return fmt.Errorf("%s cannot be read (%w)", v.Name(), err)
		}
		backing, isOverlay := v.HasTagOf(TagBacking)
		if !isOverlay {
			return nil
		}
		below, found := disks[backing]
		if !found {
			return fmt.Errorf("the backing image of %s is missing", v.Name())
		}
		v = below
	}
	return nil
}
