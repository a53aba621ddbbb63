package model

import (
	"strconv"
)

// Renewal returns the value of TagRenewed, or 0 for a record that has replaced no lost one.
func (v Volume) Renewal() int64 {
	var latest int64
	for _, tag := range v.TagsWith(TagRenewed) {
		if value, err := strconv.ParseInt(tag[len(TagRenewed):], 10, 64); err == nil {
			latest = max(latest, value)
		}
	}
	return latest
}

// Displaces reports whether a record has taken the place of another, which was lost at the time.
func (v Volume) Displaces(other Volume) bool {
	if v.LV != other.LV {
		return false
	}
	_, isRecord := other.HasTagOf(TagRecord)
	return isRecord && v.Renewal() > other.Renewal()
}
