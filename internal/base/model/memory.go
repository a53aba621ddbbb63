package model

import (
	"slices"
	"strings"
)

// TagAnyMemory is set by an administrator, and lets one image resume on the volume unchecked.
var TagAnyMemory = TagMemory + "any"

// TagsExceptMemory returns the tags without TagMemory, which an acquisition can change.
func (v Volume) TagsExceptMemory() []string {
	return slices.DeleteFunc(slices.Clone(v.Tags), func(tag string) bool { return strings.HasPrefix(tag, TagMemory) })
}

// HeaderReadKey begins the key under which the daemon holds a volume only to read its header.
const HeaderReadKey = "read.header-"

// Writes reports whether the role allows writes.
func (r Role) Writes() bool { return r != RoleReadOnly && r != RoleBacking }
