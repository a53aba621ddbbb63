package model

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Values of Disk.Owner, besides the UUID of a guest.
const (
	// DiskIndependent is the owner of a disk that outlives every guest.
	DiskIndependent = "none"
	// DiskUnknown is the owner of a disk whose tag this release cannot read.
	DiskUnknown = "unknown"
)

// Disk is the identity that a volume shares with its snapshot layers, and with the volumes that replace it.
type Disk struct {
	ID string
	// Owner is empty if the disk belongs to whichever guest writes to it.
	Owner string
	// Label is what the owner calls the disk. Without an owner, it is the name of the disk's first volume.
	Label string
}

// NewDisk returns an identity for a new disk. unique is a text that no other disk is created with.
func NewDisk(owner, unique string) Disk {
	return Disk{ID: fmt.Sprintf("%.12x", sha256.Sum256([]byte(owner+unique))), Owner: owner}
}

// NewUnassignedDisk is NewDisk for a disk without an owner, whose first volume has a name.
func NewUnassignedDisk(volume, unique string) Disk {
	d := NewDisk("", unique)
	d.Label = volume
	return d
}

// Tag returns the tag of the disk's volumes.
func (d Disk) Tag() string { return TagDisk + "1:" + d.ID + ":" + d.Owner + ":" + d.Label }

var diskTag = regexp.MustCompile(`^` + TagDisk + `1:([\w!#-]+):([\w-]*):([\w.+/-]*)$`)

// ParseDisk is the reverse of Disk.Tag.
func ParseDisk(tag string) (d Disk, valid bool) {
	fields := diskTag.FindStringSubmatch(tag)
	if fields == nil {
		return Disk{}, false
	}
	return Disk{ID: fields[1], Owner: fields[2], Label: fields[3]}, true
}

// Foreign reports whether the disk has an owner other than the given guest.
func (d Disk) Foreign(guest string) bool { return d.Owner != "" && d.Owner != guest }

// IsDiskTag reports whether a tag states an identity, in any version.
func IsDiskTag(tag string) bool { return strings.HasPrefix(tag, TagDisk) }

// WithDisk returns tags in which the identity is that of d. An unreadable identity is passed on as it is.
func WithDisk(tags []string, d Disk) []string {
	if d.ID == "" || d.Owner == DiskUnknown {
		return tags
	}
	return append(slices.DeleteFunc(slices.Clone(tags), IsDiskTag), d.Tag())
}

// Current reports whether a volume can have the newest data of its disk.
func (v Volume) Current() bool {
	_, incomplete := v.HasTagOf(TagIncomplete)
	return !v.Retired() && (!incomplete || v.HasTag(TagCompacting))
}

// InheritsDisk reports whether a volume is a snapshot layer that has only the identity of its backing image.
func (v Volume) InheritsDisk() bool {
	_, layer := v.HasTagOf(TagLayer)
	_, overlay := v.HasTagOf(TagBacking)
	return layer && overlay && !slices.ContainsFunc(v.Tags, IsDiskTag)
}

// Disks finds the identities of volumes. Its keys are their LV UUIDs.
type Disks map[string]Volume

// DisksOf indexes volumes.
func DisksOf(all []Volume) Disks {
	disks := Disks{}
	for _, v := range all {
		disks[v.ID.LV] = v
	}
	return disks
}

// Of returns the identity of a volume. Without a tag, its ID is the LV UUID of the lowest snapshot layer.
func (disks Disks) Of(v Volume) Disk {
	for range len(disks) { // tags can form a loop
		guest, _ := v.HasTagOf(TagLayer)
		backing, _ := v.HasTagOf(TagBacking)
		below := disks[backing]
		if !v.InheritsDisk() || !below.HasTag(TagLayer+guest) {
			break
		}
		v = below
	}
	tags := v.TagsWith(TagDisk)
	original, _ := v.HasTagOf(TagCopyOf)
	besideOriginal := disks[original].Template() // a template remains in use after a guest has moved with a copy of it
	if len(tags) == 0 || besideOriginal {
		return Disk{ID: v.ID.LV, Label: v.Name()}
	}
	d, valid := ParseDisk(tags[0])
	if !valid || len(tags) > 1 {
		return Disk{ID: v.ID.LV, Owner: DiskUnknown}
	}
	if d.Owner == "" && d.Label == "" { // this is how releases before 0.7.0 tagged a disk that the deletion of its guest had kept
		d.Owner = DiskIndependent
	}
	return d
}

// LeftByOther reports whether the disk of a volume has no owner, and was detached from or left over by a guest other than the given one.
// Such a disk was kept on purpose, so it does not pass to the guest that writes to it now.
func (disks Disks) LeftByOther(v Volume, guest string) bool {
	d := disks.Of(v)
	if d.Owner != "" {
		return false
	}
	for _, part := range disks.Volumes(d.ID) {
		for _, prefix := range []string{TagGuest, TagDetached, TagLeftover, TagReplaced} {
			if slices.ContainsFunc(part.TagsWith(prefix), func(tag string) bool { return tag != prefix+guest }) {
				return true
			}
		}
	}
	return false
}

// Volumes returns all those of a disk, sorted by name.
func (disks Disks) Volumes(id string) (found []Volume) {
	prefix := TagDisk + "1:" + id + ":"
	for _, v := range disks {
		_, isTagged := v.HasTagOf(prefix)
		mayBelong := isTagged || v.ID.LV == id || v.InheritsDisk() // which is much faster to tell
		if mayBelong && disks.Of(v).ID == id {
			found = append(found, v)
		}
	}
	slices.SortFunc(found, func(a, b Volume) int { return strings.Compare(a.Name(), b.Name()) })
	return found
}

// Current returns the volumes that claim to have the newest data of a disk. Normally there is one.
func (disks Disks) Current(id string) []Volume {
	return slices.DeleteFunc(disks.Volumes(id), func(v Volume) bool { return !v.Current() })
}
