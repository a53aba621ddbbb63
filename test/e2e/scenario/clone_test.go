//go:build e2e

package scenario

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestAdoptClone(t *testing.T) {
	run(t, scenario{"linked_and_full", linkedAndFullClones, true})
}

// linkedAndFullClones clones a UEFI guest with a TPM, a template and a file, and then flattens the clone.
func linkedAndFullClones(e *env) {
	const file, nvram = "/var/lib/libvirt/images/golden.qcow2", "/var/lib/libvirt/qemu/nvram/"
	defer e.unmake("linked-vda", "linked-vdb", "flat-vda", "flat-vdb", "golden")
	defer e.must(e.a, `virtlvm guest unregister --all; for g in golden linked flat; do virsh -q "destroy $g; undefine $g --nvram"; done
rm -f `+file)
	golden := e.make(e.a, "golden", "--size 8M")
	e.must(e.a, fmt.Sprintf("qemu-io -f raw -c 'write -P 0x41 1M 64k' %s && qemu-img create -q -f qcow2 %s 8M && qemu-io -c 'write -P 0x42 1M 64k' %[2]s", golden.Path(), file))
	e.defineWith(e.a, "golden",
		`<loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader>
		<nvram template='/usr/share/OVMF/OVMF_VARS_4M.fd'>`+nvram+`golden_VARS.fd</nvram>`,
		`<disk type='block'><source dev='`+golden.Path()+`'/><target dev='vda'/></disk>
		<disk type='file'><driver type='qcow2'/><source file='`+file+`'/><target dev='vdb'/></disk>
		<interface type='user'><mac address='52:54:00:00:00:01'/><model type='virtio'/><rom enabled='no'/></interface>
		<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm>`)
	e.must(e.a, "cp /usr/share/OVMF/OVMF_VARS_4M.fd "+nvram+"golden_VARS.fd")

	e.Log(e.must(e.b, "virtlvm volume template "+golden.Full()+" && virtlvm guest clone golden linked --linked && virtlvm guest clone linked flat"))
	e.must(e.a, "cmp "+nvram+"golden_VARS.fd "+nvram+"flat_VARS.fd")
	e.must(e.b, "virsh domuuid linked && virsh domuuid flat")
	require.Contains(e, e.must(e.b, "! virtlvm volume template --undo "+golden.Full()+" 2>&1"), "linked-vda")
	require.Contains(e, e.must(e.a, "virsh -q 'start --paused linked; dumpxml linked'"), golden.Path())
	require.NotRegexp(e, "golden|linked|52:54:00:00:00:01", e.must(e.a, "virsh -q 'start --paused flat; dumpxml flat'"))
	e.holds(e.a, golden, cluster.ModeSH)
	for name, pattern := range map[string]byte{"flat-vda": 0x41, "flat-vdb": 0x42} {
		require.NoError(e, e.a.CheckDisk(e.ctx, cluster.Volume{Name: name}, "qcow2", pattern, 1<<20, 64<<10))
	}
}
