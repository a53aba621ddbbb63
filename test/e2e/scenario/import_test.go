//go:build e2e

package scenario

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestAdoptImport(t *testing.T) {
	kernel.run(t, scenario{"import_export_nfs", importExportNFS, true}, scenario{"export_nfs_vanishes", serverVanishes, true})
}

// importExportNFS takes an image from the host's /tmp through a volume, a root-squashing share and a running guest
// to /root.
func importExportNFS(e *env) {
	const source, result, operator = "'/tmp/in, a:b.vmdk'", "/root/e2e-out.raw", "runuser -u nobody -g virtlvm -- "
	share := e.nfsShare(e.b, e.a)
	e.must(e.a, "virsh pool-define-as e2e-share dir --target "+share) // the operator cannot write there without it
	defer e.must(e.a, "virsh pool-undefine e2e-share")
	defer e.unmake("imported", "restored")
	defer e.must(e.a, "rm -f "+source+" "+result)
	e.must(e.a, fmt.Sprintf("qemu-img create -q -f vmdk %s 16M && qemu-io -c 'write -q -P 7 1M 1M' %[1]s", source))

	forwarded := "virtlvm volume import " + source + " vg_san/imported --host " + e.a.Name
	r, err := e.b.Run(e.ctx, operator+forwarded)
	require.NoError(e, err)
	assert.Contains(e, r.Stderr, "only root may use")
	e.Log(e.must(e.b, forwarded))

	e.Log(e.must(e.a, "cd "+share+" && "+operator+"virtlvm volume export vg_san/imported idle.qcow2"))
	e.define(disk("imported", cluster.Volume{Name: "imported"}), e.a)
	e.start(e.a, "imported")
	r, err = e.a.Run(e.ctx, operator+"virtlvm volume export vg_san/imported "+share+"/live.qcow2")
	e.destroy(e.a, "imported")
	require.NoError(e, err)
	require.Zero(e, r.Exit, r.Output())
	assert.Equal(e, "idle.qcow2\nlive.qcow2", e.must(e.b, "cd "+nfsExport+" && qemu-img compare -q idle.qcow2 live.qcow2 && ls -A"))

	e.Log(e.must(e.a, operator+"virtlvm volume import "+share+"/live.qcow2 vg_san/restored"))
	e.must(e.a, fmt.Sprintf("virtlvm volume export vg_san/restored %s && qemu-img compare %[1]s %s", result, source))
}

// serverVanishes stops the NFS server during an export. Cancelling the export releases the volume.
func serverVanishes(e *env) {
	share := e.nfsShare(e.b, e.a)
	defer e.unmake("imported")
	e.old("imported", "32M")
	id := e.must(e.a, "virtlvm volume export vg_san/imported "+share+"/cut.raw --bandwidth 1 --detach | cut -d' ' -f2")
	defer e.must(e.b, "systemctl start nfs-server")
	e.must(e.b, "timeout 90 sh -c 'until test -s "+nfsExport+"/cut.raw.*; do sleep 0.5; done' && systemctl stop nfs-server")
	e.must(e.a, "timeout 5 virtlvm command cancel "+id+" || true")
	assert.Contains(e, e.must(e.a, "! virtlvm volume import "+share+"/idle.qcow2 vg_san/never 2>&1"), "does not respond")
	require.NoError(e, cluster.Eventually(e.ctx, patience, func() error {
		_, err := e.a.Must(e.ctx, "! test -e /dev/vg_san/imported || { ps -eo stat,wchan:30,comm -L | grep 'qemu-img' >&2; false; }")
		return err
	}))
	e.Log(e.must(e.a, "virtlvm command show "+id))
	e.must(e.b, "! test -e "+nfsExport+"/cut.raw")
}
