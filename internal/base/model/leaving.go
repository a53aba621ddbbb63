package model

import "strings"

// Leaving is the content of a TagLeaving.
type Leaving struct {
	Command  string // key
	From, To string // hosts
}

// Tag returns the LVM tag.
func (l Leaving) Tag() string {
	return TagLeaving + strings.Join([]string{"1", l.Command, l.From, l.To}, ":")
}

// Leaving returns the undecided migration that is copying the volume. With a tag of another version, the volume is merely superseded.
func (v Volume) Leaving() (_ Leaving, found bool) {
	text, _ := v.HasTagOf(TagLeaving)
	fields := strings.Split(text, ":")
	if len(fields) != 4 || fields[0] != "1" {
		return Leaving{}, false
	}
	return Leaving{Command: fields[1], From: fields[2], To: fields[3]}, true
}
