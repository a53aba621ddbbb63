package check

import (
	"slices"

	"virtlvm/internal/san/lvm"
)

// checkFlagged finds the VGs whose metadata was written on a host that missed a PV.
func checkFlagged(f *Facts) Result {
	if f.PVs.Err != nil {
		return unknown(f.PVs.Err)
	}
	var found findings
	for _, c := range f.managed() {
		pvs := slices.DeleteFunc(f.managedPVs(), func(pv lvm.PV) bool { return pv.VG != c.VG.Name })
		var flagged []string
		for _, pv := range pvs {
			if pv.Flagged {
				flagged = append(flagged, pv.Name)
			}
		}
		if len(flagged) == 0 {
			continue
		}
		fix := "run '" + lvm.RestoreMissing(c.VG.Name, flagged) + "'"
		if slices.ContainsFunc(pvs, func(pv lvm.PV) bool { return pv.Missing }) {
			fix = "run this check on a host that sees all LUNs of the volume group"
		}
		found.fail(fix, "LVM treats %s of %s as missing; no volume can grow, and guests on it cannot start", join(flagged, ", "), c.VG.Name)
	}
	return found.result("")
}
