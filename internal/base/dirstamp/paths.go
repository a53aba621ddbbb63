package dirstamp

import (
	"fmt"
	"strings"
)

// Paths identifies the state of several files and directories, any of which may be absent. The zero value matches nothing.
type Paths struct{ text string }

// OfPaths precedes the reading of some paths below a root. It returns the zero value if one of them has just changed.
func OfPaths(root string, paths ...string) Paths {
	settled := Settled()
	var text strings.Builder
	for _, path := range paths {
		s := read(root + path)
		if s.changed >= settled {
			return Paths{}
		}
		fmt.Fprintln(&text, s.inode, s.changed)
	}
	return Paths{text.String()}
}

// Matches reports whether the files, and the entries of the directories, are certainly those of an earlier stamp.
func (p Paths) Matches(earlier Paths) bool { return p != Paths{} && p == earlier }
