package model

import "regexp"

var restoredName = regexp.MustCompile(`-([a-z]+)-r[0-9a-f]{6}$`)

// RestoredAs reports whether a volume has the name that a restore gives to the disk with a target.
func (v Volume) RestoredAs(target string) bool {
	m := restoredName.FindStringSubmatch(v.LV)
	return m != nil && m[1] == target
}

// LeftoverTags returns the tags that attribute a leftover to a guest, or none if uuid is empty.
func LeftoverTags(uuid string) []string {
	if uuid == "" {
		return nil
	}
	return []string{TagLeftover + uuid}
}

// Leftover describes a volume that a command has left of a guest, or returns "".
func (v Volume) Leftover(uuid string) string {
	_, incomplete := v.HasTagOf(TagIncomplete)
	switch superseded := v.HasTag(TagSuperseded); {
	case superseded && v.HasTag(TagReplaced+uuid):
		return "previous disk that a restore has replaced"
	case !v.HasTag(TagLeftover + uuid):
	case incomplete:
		return "incomplete copy of a move or restore"
	case superseded:
		return "outdated volume that a move or snapshot command has kept"
	}
	return ""
}
