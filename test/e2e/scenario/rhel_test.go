//go:build e2e

package scenario

import (
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestRhel(t *testing.T) {
	if !suite.cluster.Profile.RHEL {
		t.Fatal("this suite needs PROFILE=rhel")
	}
	realLVM.run(t, scenario{"rpm", rpmUnderAGuest, true})
}

// rpmUnderAGuest upgrades, removes and installs the package while a guest runs.
func rpmUnderAGuest(e *env) {
	const rpm = "rpm --noplugins --nodeps "
	require.Contains(e, e.must(e.b, "lvm lvmdevices"), e.c.Profile.Device(1))
	guest, v := e.running()
	daemon := "systemctl show -P MainPID virtlvmd"
	before := e.must(e.a, daemon)
	e.Log(e.must(e.a, rpm+"-U --replacepkgs "+cluster.PackagePath+" 2>&1"))
	require.NotContains(e, []string{before, "0"}, e.must(e.a, daemon), "the upgrade restarts the daemon")

	e.Log(e.must(e.a, rpm+"-e virtlvm 2>&1"))
	e.must(e.a, "test ! -e /etc/libvirt/hooks/qemu && test -e /var/lib/virtlvm/virtlvm.db && ! systemctl is-active virtlvmd")
	e.refused(e.b, guest, "held exclusively by kvm-a")

	e.Log(e.must(e.a, rpm+"-i "+cluster.PackagePath+" 2>&1 && mv /etc/virtlvm/virtlvm.toml{.rpmsave,} && systemctl reload virtlvmd libvirtd"))
	e.over(e.a, guest, v)
}
