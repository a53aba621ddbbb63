package model

import "strings"

const (
	// TagCopyOf + LV UUID marks the volume that takes the place of that one. It has no meaning once the original is gone.
	TagCopyOf = "virtlvm.copy-of="
	// TagEvacuating marks a VG that takes no new volumes.
	TagEvacuating = "virtlvm.evacuating"
	// TagAllHosts marks a VG that every host should have, so that one which was down at its creation joins it.
	TagAllHosts = "virtlvm.all-hosts"
	// TagPivot + KEY marks the destination of a move from before the pivot (or, offline, before the source is superseded)
	// until the move is complete. Without it, the source of an incomplete move is certainly current.
	TagPivot = "virtlvm.pivot="

	// InterimSuffix ends the name of a copy in the VG of its original. A second copy restores the name.
	InterimSuffix = ".relocating"
)

// Interim reports whether a volume is a copy that is still to get the name of its original.
func (v Volume) Interim() bool {
	_, copied := v.HasTagOf(TagCopyOf)
	return copied && strings.HasSuffix(v.LV, InterimSuffix)
}

// CopyName returns the name of a volume's copy in a VG.
func (v Volume) CopyName(vg string) string {
	switch {
	case v.Interim():
		return vg + "/" + strings.TrimSuffix(v.LV, InterimSuffix)
	case vg == v.VG:
		return v.Name() + InterimSuffix
	}
	return vg + "/" + v.LV
}

// CopyOf reports whether a volume was created to take the place of another.
func (v Volume) CopyOf(original Volume) bool { return v.HasTag(TagCopyOf + original.ID.LV) }
