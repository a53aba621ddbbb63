package model

import (
	"cmp"
	"regexp"
)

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
		return "disk that a restore or its undo has replaced"
	case !v.HasTag(TagLeftover + uuid):
	case incomplete:
		return "incomplete copy of a move or restore"
	case superseded:
		return "outdated volume that a move or snapshot command has kept"
	}
	return ""
}

// FormerGuest returns the UUID of the guest that a leftover is attributed to, or "".
func (v Volume) FormerGuest() string {
	if uuid, isReplaced := v.HasTagOf(TagReplaced); isReplaced {
		return uuid
	}
	uuid, _ := v.HasTagOf(TagLeftover)
	return uuid
}

// LeftoverKind is Leftover for a volume of any guest, or of none. An incomplete volume counts only if it has never been complete.
// A former template counts even while overlays need it.
func (v Volume) LeftoverKind() string {
	if _, isRecord := v.HasTagOf(TagRecord); isRecord {
		return ""
	}
	kind := v.Leftover(v.FormerGuest())
	if v.HasTag(TagSuperseded) {
		return cmp.Or(kind, "outdated volume that a move or commit has kept")
	}
	if v.FormerTemplate() {
		return "former image of the template " + v.TemplateName()
	}
	if key, _ := v.HasTagOf(TagIncomplete); v.HasTag(TagCommand + key) {
		return kind
	}
	return ""
}

// Outdated completes the sentence "VOLUME ..." if newer data of its disk is elsewhere, and otherwise returns "".
func (v Volume) Outdated() string {
	_, isRecord := v.HasTagOf(TagRecord)
	switch {
	case isRecord:
		return ""
	case v.HasTag(TagSuperseded):
		return "is outdated: a move, restore or commit has superseded it"
	case v.Frozen():
		return "is an outdated layer: a snapshot has frozen it, and later writes are not in it"
	}
	return ""
}

// Depth returns the number of volumes below one, according to their tags.
func (disks Disks) Depth(v Volume) (depth int) {
	for ; depth < len(disks); depth++ { // tags can form a loop
		backing, _ := v.HasTagOf(TagBacking)
		below, found := disks[backing]
		if !found {
			break
		}
		v = below
	}
	return depth
}

// Undecided returns why a move that is not finished may need a leftover, or "".
func (disks Disks) Undecided(v Volume) string {
	const why = "a move that is not finished may need it"
	if _, isLeaving := v.HasTagOf(TagLeaving); isLeaving {
		return why
	}
	if v.HasTag(TagSuperseded) {
		return ""
	}
	for _, prefix := range []string{TagArriving, TagDevice} {
		if _, found := v.HasTagOf(prefix); found {
			return why
		}
	}
	key, _ := v.HasTagOf(TagIncomplete)
	for _, other := range disks {
		if other.HasTag(TagPivot + key) {
			return why
		}
	}
	return ""
}

// Irreplaceable returns why a superseded volume may be the best copy of its disk, or "". Its successor can have been lost with its VG.
func (disks Disks) Irreplaceable(v Volume) string {
	if !v.HasTag(TagSuperseded) {
		return ""
	}
	current := disks.Current(disks.Of(v).ID)
	if len(current) == 0 {
		return "no other volume has its disk, which may have moved to a file"
	}
	if current[0].HasTag(TagRestoring) {
		return "its disk is still being restored"
	}
	return ""
}

// Prunable returns the leftovers of a VG that nothing needs, as far as the listings show.
func (disks Disks) Prunable(vg string) (prunable []Volume) {
	stays := func(v Volume) bool {
		if v.LeftoverKind() == "" || disks.Undecided(v) != "" {
			return true
		}
		return disks.Irreplaceable(v) != "" || disks.CheckSuccessors(v, Volume.CheckPresent) != nil
	}
	needed := map[string]bool{}
	for _, v := range disks {
		if !stays(v) {
			continue
		}
		for found := true; found && !needed[v.ID.LV]; {
			needed[v.ID.LV] = true
			backing, _ := v.HasTagOf(TagBacking)
			v, found = disks[backing]
		}
	}
	for uuid, v := range disks {
		if v.VG == vg && !needed[uuid] {
			prunable = append(prunable, v)
		}
	}
	return prunable
}
