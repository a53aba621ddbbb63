package check

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/libvirt/platform"
)

// oldestMaintainedQEMU begins the oldest series that still gets fixes. A host with an earlier one cannot get them by an update.
const oldestMaintainedQEMU = 10_000_000

func (s *Sources) gatherQEMU(ctx context.Context, f *Facts) {
	if s.QEMUVersion != nil {
		f.QEMU = got(s.QEMUVersion(ctx))
	}
}

// checkQEMU names the known faults of the installed QEMU, and warns of those that call for an upgrade.
func checkQEMU(f *Facts) Result {
	release := platform.QEMU(f.QEMU.Value)
	if f.QEMU.Err != nil || release == 0 {
		return skip("libvirt does not report it")
	}
	faults := release.Faults()
	if len(faults) == 0 {
		return pass("%s", release)
	}

	var effects []string
	for _, fault := range faults {
		effects = append(effects, fault.Effect)
	}
	text := strings.Join(effects, "; it ")
	target := withoutUrgentFaults(release)
	if target == release || release < oldestMaintainedQEMU {
		return pass("%s; unless the distribution has added the fixes, it %s", release, text)
	}
	var found findings
	found.warn("upgrade QEMU to "+target.String()+" or later, then migrate or restart the guests", "%s %s", release, text)
	return found.result("")
}

// withoutUrgentFaults returns the first release from a given one on that has no urgent fault.
func withoutUrgentFaults(release platform.QEMU) platform.QEMU {
	for {
		faults := release.Faults()
		i := slices.IndexFunc(faults, func(f platform.Fault) bool { return f.Urgent })
		if i < 0 {
			return release
		}
		release = faults[i].NextFix(release)
	}
}
