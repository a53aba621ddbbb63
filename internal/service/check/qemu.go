package check

import (
	"context"
	"fmt"
)

// Versions of QEMU, as libvirt encodes them.
const (
	qemuSeries10 = 10_000_000
	// qemuMirrorFixed has "mirror: Fix missed dirty bitmap writes during startup".
	qemuMirrorFixed = 10_000_010
	// qemuDiscardFixed has "qcow2: Fix corruption on discard during write with COW".
	qemuDiscardFixed = 10_000_011
)

func (s *Sources) gatherQEMU(ctx context.Context, f *Facts) {
	if s.QEMUVersion != nil {
		f.QEMU = got(s.QEMUVersion(ctx))
	}
}

// checkQEMU warns of a QEMU that can corrupt disks, if its series has a release that does not.
func checkQEMU(f *Facts) Result {
	const (
		upgrade = "upgrade QEMU to 10.0.11 or later, then migrate or restart the guests"
		discard = "can corrupt a qcow2 image when a guest discards and writes at the same time"
	)
	v := f.QEMU.Value
	if f.QEMU.Err != nil || v == 0 {
		return skip("libvirt does not report it")
	}
	name := fmt.Sprintf("%d.%d.%d", v/1_000_000, v/1000%1000, v%1000)
	var found findings
	switch {
	case v < qemuSeries10:
		return pass("%s; unless the distribution has added the fix of 10.0.11, it %s", name, discard)
	case v < qemuMirrorFixed:
		found.warn(upgrade, "%s %s, and can miss a write when the move of a running guest's disk begins", name, discard)
	case v < qemuDiscardFixed:
		found.warn(upgrade, "%s %s", name, discard)
	}
	return found.result("%s", name)
}
