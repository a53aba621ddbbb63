package model

import (
	"slices"
	"strings"
)

// Tags that tie the saved memory of a guest to its volumes; see package savedmemory.
const (
	// TagMemory begins the tag that describes the latest save.
	TagMemory = "virtlvm.memory="
	// TagAnyMemory is set by an administrator, and lets one image resume on the volume unchecked.
	TagAnyMemory = TagMemory + "any"
)

// TagsExceptMemory returns the tags without TagMemory, which an acquisition can change.
func (v Volume) TagsExceptMemory() []string {
	return slices.DeleteFunc(slices.Clone(v.Tags), func(tag string) bool { return strings.HasPrefix(tag, TagMemory) })
}

// HeaderReadKey begins the key under which the daemon holds a volume only to read its header.
const HeaderReadKey = "read.header-"

// Writes reports whether the role allows writes.
func (r Role) Writes() bool { return r != RoleReadOnly && r != RoleBacking }
