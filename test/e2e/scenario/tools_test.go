//go:build e2e

package scenario

import (
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

// TestAdoptTools uses libvirt's own tools on idle volumes.
func TestAdoptTools(t *testing.T) {
	run(t, scenario{"install_and_clone", installAndClone, true}, scenario{"run_outlives_cli", runOutlivesCLI, true})
}

func installAndClone(e *env) {
	defer e.unmake("toolsrc", "tooldst")
	volumes, err := e.c.CreateVolumes(e.ctx, 16, "toolsrc", "tooldst")
	require.NoError(e, err)
	src, dst := volumes[0], volumes[1]
	e.must(e.a, "virtlvm run "+src.Full()+" -- qemu-img create -q -f qcow2 "+src.Path()+" 8M")
	e.must(e.a, "virtlvm run "+src.Full()+" -- virt-install -q --name tools --memory 64 --virt-type qemu --import --osinfo detect=off,require=off "+
		"--network none --graphics none --noautoconsole --disk driver.type=qcow2,path="+src.Path())
	e.holds(e.a, src, cluster.ModeEX)
	e.destroy(e.a, "tools")
	e.must(e.a, "virtlvm run --guest tools -- virsh 'snapshot-create-as tools s1; snapshot-revert tools s1; snapshot-delete tools s1'")
	e.must(e.a, "virtlvm run --guest tools "+dst.Full()+" -- virt-clone -q -o tools -n toolsclone --check path_exists=off --file "+dst.Path())
	require.NoError(e, e.check(e.a, dst, cluster.ModeOff), "released when virtlvm returns")

	e.must(e.a, "virtlvm volume activate "+dst.Full())
	e.start(e.a, "toolsclone")
	e.destroy(e.a, "toolsclone")
	e.released(src, dst)
}

func runOutlivesCLI(e *env) {
	e.define(disk("held", e.one), e.b)
	pid := e.must(e.a, "virtlvm run "+e.one.Full()+" -- sh -c 'echo $$; kill -KILL $PPID; exec sleep 600 <&- >&- 2>&-' || true")
	e.must(e.a, "systemctl restart virtlvmd")
	e.refused(e.b, "held", "virtlvm run, pid "+pid)
	e.must(e.a, "kill "+pid)
	e.released(e.one)
}
