package check

import "virtlvm/internal/san/lvm"

// checkLUNSizes reports the LUNs whose growth this host has missed.
func checkLUNSizes(f *Facts) Result {
	if f.PVs.Err != nil {
		return skip("the physical volumes cannot be listed")
	}
	var found findings
	for _, pv := range f.managedPVs() {
		if pv.IsShort() {
			found.fail(lvm.RescanRemedy(pv.VG), "%s of %s: %s; volumes beyond that cannot be used here", pv.Name, pv.VG, pv.Shortfall())
		}
	}
	return found.result("")
}
