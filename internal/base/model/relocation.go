package model

import "strings"

// InterimSuffix ends the name of a copy in the VG of its original. A second copy restores the name.
const InterimSuffix = ".relocating"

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
