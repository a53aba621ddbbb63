//go:build e2e

package scenario

import "testing"

// need is something that container hosts lack. A scenario declares it with need.run in place of run.
type need string

const (
	nothing     need = ""
	realLVM     need = "LVM" // also for measurements, which compare with it
	realSanlock need = "sanlock"
	appArmor    need = "AppArmor"
	kernel      need = "kernel" // NFS, device-mapper, iSCSI, and features that not every machine enables
	// rootSquash scenarios run on both kinds of hosts, because only a real share squashes root; see nfsShare.
	rootSquash need = "root_squash"
	// minutes marks scenarios that wait for the daemon's timers, and so do not suit core.txt.
	minutes = nothing
)

// run runs the selected scenarios in their order, each as a subtest.
func (n need) run(t *testing.T, scenarios ...scenario) {
	for _, s := range scenarios {
		if suite.selection.admits(t.Name()+"/"+s.name, n) {
			runOne(t, s)
		}
	}
}
