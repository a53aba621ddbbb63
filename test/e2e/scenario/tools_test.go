//go:build e2e

package scenario

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

// TestAdoptTools uses libvirt's own tools on idle volumes.
func TestAdoptTools(t *testing.T) {
	run(t,
		scenario{"install_and_clone", installAndClone, true},
		scenario{"run_outlives_cli", runOutlivesCLI, true},
		scenario{"run_is_the_only_writer", runIsTheOnlyWriter, true},
		scenario{"run_extends_thin", runExtendsThin, true},
	)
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

// background runs a command on kvm-a until the returned function is called. It returns once the command has printed its PID.
func background(e *env, command string) (end func()) {
	pid := e.must(e.a, `f=$(mktemp); `+command+` >$f 2>/dev/null </dev/null & until [ -s $f ]; do sleep 0.2; done; cat $f`)
	return func() { e.must(e.a, "kill "+pid+"; tail --pid "+pid+" -f /dev/null") }
}

func runIsTheOnlyWriter(e *env) {
	const (
		connect = `python3 -c 'import libvirt, os, time; c = libvirt.open("qemu:///system"); `
		stay    = connect + `print(os.getpid(), flush=True); time.sleep(600)'`
		script  = connect + `c.lookupByName("held").create()'`
	)
	holding := "virtlvm run " + e.one.Full() + " -- "
	e.define(disk("held", e.one), e.a)
	refusedFromOutside := func() {
		e.refused(e.a, "held", "virtlvm run, pid", "wait for that program to exit")
		require.Contains(e, e.must(e.b, "! virtlvm guest start held --on kvm-a 2>&1"), "virtlvm run, pid")
		require.Contains(e, e.must(e.a, "! "+script+" 2>&1"), "virtlvm run, pid")
	}

	for _, program := range []string{"sh -c 'echo $$; exec sleep 600'", stay} {
		end := background(e, holding+program)
		refusedFromOutside()
		end()
		e.released(e.one)
	}

	// A script proves its request by being the only client. The known tools need no such proof.
	e.must(e.a, holding+script)
	e.destroy(e.a, "held")
	e.released(e.one)
	defer background(e, stay)()
	for _, program := range []string{"sh -c 'virsh start held; true'", "virtlvm guest start held --on kvm-a"} {
		e.must(e.a, holding+program)
		e.destroy(e.a, "held")
		e.released(e.one)
	}

	// A running guest is a second writer too.
	e.start(e.a, "held")
	attach := "virsh attach-disk held " + e.two.Path() + " vdz --live"
	end := background(e, "virtlvm run "+e.two.Full()+" -- sh -c 'echo $$; exec sleep 600'")
	require.Contains(e, e.must(e.a, "! "+attach+" 2>&1"), "virtlvm run, pid")
	end()
	e.released(e.two)
	e.must(e.a, "virtlvm run "+e.two.Full()+" -- "+attach)
	e.destroy(e.a, "held")
}

func runExtendsThin(e *env) {
	const volume = "vg_san/runthin"
	defer e.unmake("runthin")
	e.must(e.a, "virtlvm volume create "+volume+" --size 256M --thin")
	mebibytes := func() int {
		size, err := strconv.Atoi(e.must(e.a, "lvs --noheadings --units b --nosuffix -o lv_size "+volume+" | tr -d ' '"))
		require.NoError(e, err)
		return size >> 20
	}
	holding := "virtlvm run " + volume + " -- "
	created := mebibytes()
	require.Less(e, created, 100)

	require.Empty(e, e.must(e.a, holding+"qemu-img check -q /dev/"+volume+" 2>&1"))
	require.Equal(e, created, mebibytes(), "a program that writes nothing takes no space")

	e.must(e.a, holding+"qemu-io -f qcow2 -c 'write -P 7 0 120M' /dev/"+volume)
	require.Greater(e, mebibytes(), 120)
	require.Less(e, mebibytes(), 220, "the unused room is returned")
	e.must(e.b, holding+"qemu-io -r -f qcow2 -c 'read -P 7 0 120M' /dev/"+volume)
	e.must(e.b, holding+"qemu-img check /dev/"+volume)
}
