//go:build e2e

package scenario

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestHandover needs two hosts and the real sanlock, whose lease versions vouch for a handover.
func TestHandover(t *testing.T) {
	realLVM.run(t, scenario{"host_off_for_maintenance", startWithoutTheLastHost, true})
}

// startWithoutTheLastHost starts an unregistered UEFI guest whose last host is off. Its disk was still open at the stop, as udev can
// have it, so the release hook could not hand the state over.
func startWithoutTheLastHost(e *env) {
	const variables = "/var/lib/libvirt/qemu/nvram/ledger_VARS.fd"
	e.step(e.a, `set -e
truncate -s 32M /srv/ledger.raw
virtlvm guest create ledger --image /srv/ledger.raw --vg vg_san --memory 128M --network none --uefi
virtlvm guest unregister ledger`)
	require.NoError(e, e.b.WriteFile(e.ctx, "/srv/ledger.xml", []byte(e.must(e.a, "virsh dumpxml ledger"))))
	e.step(e.b, `set -e
virsh -q define /srv/ledger.xml
virsh -q start ledger
virsh -q destroy ledger 3</dev/vg_san/ledger-vda`)
	e.until(e.b, "test ! -e /dev/vg_san/ledger-vda")
	e.step(e.b, "virtlvm host drain kvm-b")
	newest := e.must(e.b, "sha256sum <"+variables)
	require.NoError(e, e.b.Kill())

	e.until(e.a, "virtlvm host list | grep ^kvm-b | grep -w dead")
	e.step(e.a, "virsh -q start --paused ledger")
	require.Equal(e, newest, e.must(e.a, "sha256sum <"+variables))

	e.step(e.a, "virsh -q destroy ledger")
	e.boot(e.b)
	require.NoError(e, e.b.StartLockspace(e.ctx))
	e.awaitPeers()
	e.step(e.a, "virtlvm host restore kvm-b")
	e.until(e.a, "virtlvm guest delete ledger --yes")
	e.must(e.a, "rm /srv/ledger.raw")
	e.must(e.b, "rm /srv/ledger.xml")
}
