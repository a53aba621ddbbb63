package model

import "strconv"

// ThinTags returns the tags that mark a qcow2 volume as thin.
func ThinTags(virtual int64) []string {
	return []string{TagThin, TagSize + strconv.FormatInt(virtual, 10)}
}

// Thin reports whether the volume may be smaller than its fully allocated image.
func (v Volume) Thin() bool { return v.HasTag(TagThin) }

// TaggedSize returns the tagged virtual size in bytes, or 0.
func (v Volume) TaggedSize() int64 {
	text, _ := v.HasTagOf(TagSize)
	size, err := strconv.ParseUint(text, 10, 62)
	if err != nil {
		return 0
	}
	return int64(size)
}
