//go:build e2e

package scenario

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

func TestPaths(t *testing.T) {
	if !suite.cluster.Profile.ISCSI {
		t.Fatal("this suite needs PROFILE=iscsi")
	}
	kernel.run(t,
		scenario{"listing", listingReadsLittle, true},
		scenario{"one_path", onePathFails, true},
		scenario{"alarms", pathAndBondAlarms, true},
		scenario{"check", checkJudgesPaths, true},
		scenario{"all_paths", allPathsFail, true},
	)
}

// listingReadsLittle compares a listing, which reads the sectors itself, with sanlock's tool.
func listingReadsLittle(e *env) {
	e.must(e.a, "lvchange -aey "+e.one.Full()+" && lvchange -asy "+e.two.Full()+" "+e.base.Full())
	e.must(e.b, "lvchange -aey "+e.top.Full()+" && lvchange -asy "+e.two.Full())
	defer func() { require.NoError(e, e.c.All(func(h *cluster.Host) error { return h.ReleaseAll(e.ctx) })) }()

	// The count includes the programs that the daemon has run, but not sanlock's daemon.
	read := func() int64 {
		n, err := strconv.ParseInt(e.must(e.a, "awk '/^read_bytes/ { print $2 }' /proc/$(systemctl show -P MainPID virtlvmd)/io"), 10, 64)
		require.NoError(e, err)
		return n
	}
	var listed []api.Lock
	require.NoError(e, e.a.Ask(e.ctx, &listed, "lock", "list")) // loads the programs into the page cache
	before := read()
	require.NoError(e, e.a.Ask(e.ctx, &listed, "lock", "list"))
	total := read() - before
	e.Logf("read %d KiB for %d volumes, including LVM's metadata", total>>10, len(listed))
	require.Less(e, total, int64(8<<20), "no lease was read whole")

	volumes := map[string]cluster.Volume{}
	for _, v := range e.all() {
		volumes[v.Full()] = v
	}
	require.Len(e, listed, len(volumes))
	for _, lock := range listed {
		var ours cluster.Lease
		for _, h := range lock.Hosts {
			if h.Mode == cluster.ModeEX {
				ours.EX = h.HostID
			} else {
				ours.SH = append(ours.SH, h.HostID)
			}
		}
		dumped, err := e.a.Lease(e.ctx, volumes[lock.Volume])
		require.NoError(e, err)
		require.Equal(e, dumped, ours, lock.Volume)
		require.Equal(e, api.KnownLease, lock.Known)
	}
}

// judged waits until a check has a result on a host.
func (e *env) judged(h *cluster.Host, id, state, detail string) {
	e.Helper()
	var r api.CheckResult
	require.NoError(e, cluster.Eventually(e.ctx, 2*time.Minute, func() error {
		if r = e.results(h)[id]; r.State != state {
			return fmt.Errorf("%+v", r)
		}
		return nil
	}))
	e.Logf("%s on %s: %s: %s; %s", id, h.Name, r.State, r.Detail, r.Fix)
	require.Contains(e, r.Detail, detail)
}

// activePortal returns the portal that carries a host's I/O to the first LUN.
func (e *env) activePortal(h *cluster.Host) string {
	e.Helper()
	disk := e.must(h, "multipath -l "+e.c.Profile.Device(1)+" | grep -A1 status=active | grep -o 'sd[a-z]*'")
	return e.must(h, "ls -l /dev/disk/by-path | grep '/"+disk+"$' | grep -o '10.0.2.[0-9]*'")
}

func onePathFails(e *env) {
	guest, v := e.running()
	portals := map[*cluster.Host]string{e.a: e.activePortal(e.a), e.b: e.activePortal(e.b)}
	defer func() { require.NoError(e, e.c.All(func(h *cluster.Host) error { return h.RestorePaths(e.ctx) })) }()
	r := e.whileMoving(e.a, e.b, guest, func(undo func()) {
		require.NoError(e, e.c.All(func(h *cluster.Host) error { return h.CutPaths(e.ctx, portals[h]) }))
		undo()
	})
	require.Zero(e, r.Exit)
	e.judged(e.b, "lvm.paths", api.CheckWarn, "1 of 2 paths working")
	e.over(e.b, guest, v)
}

// pathAndBondAlarms covers the conditions that container hosts cannot cause.
func pathAndBondAlarms(e *env) {
	defer e.removeGuests("al-")
	e.must(e.a, "ip link add albond up type bond mode active-backup miimon 100 && ip link add albr up type bridge && "+
		"ip link set albond master albr && for i in 0 1; do ip link add al$i type veth peer name alsw$i && "+
		"ip link set al$i master albond && ip link set alsw$i up; done")
	defer e.must(e.a, "for link in albr albond al0 al1; do ip link del $link; done")
	e.defineWith(e.a, "al-linked", "", "<interface type='bridge'><source bridge='albr'/><model type='virtio'/></interface>")
	for _, h := range e.hosts { // these hosts have none
		e.must(h, "virtlvm alarm silence check/"+h.Name+"/sanlock.watchdog --for 1h")
	}
	const cut = "ip route add unreachable " + cluster.PortalA + " && ss -K dst " + cluster.PortalA
	e.announces(
		condition{"uplink/kvm-a", "uplink-degraded", e.a, "", "ip link set alsw0 down", "ip link set alsw0 up"},
		condition{"path/kvm-b", "path-failed", e.b, "", cut, "ip route flush type unreachable"},
	)
}

func checkJudgesPaths(e *env) {
	lun := e.c.Profile.Device(1)
	e.judged(e.a, "lvm.paths", api.CheckPass, "2 paths")
	e.judged(e.a, "lvm.queueing", api.CheckPass, "80 s")
	retry := func(from, to string) {
		e.must(e.a, "sed -i 's/no_path_retry "+from+"/no_path_retry "+to+"/' /etc/multipath.conf && multipathd reconfigure")
	}
	retry("16", "queue")
	e.judged(e.a, "lvm.queueing", api.CheckFail, lun+" queues I/O indefinitely")
	retry("queue", "16")

	// The second LUN joins the VG. kvm-b first hides it, and then uses one of its paths.
	second := e.c.Profile.Device(2)
	e.must(e.a, "vgextend -y "+cluster.VG+" "+second)
	defer e.must(e.a, "vgreduce "+cluster.VG+" "+second+" && pvremove "+second)
	e.must(e.b, "cp /etc/lvm/lvmlocal.conf /tmp && tar -cf /tmp/lvm.tar -C /etc lvm") // LVM renames an unused devices file
	defer e.must(e.b, "tar -xf /tmp/lvm.tar -C /etc")
	sees := func(devices string) {
		e.must(e.b, `{ cat /tmp/lvmlocal.conf; echo 'devices { use_devicesfile = 0 multipath_component_detection = 0 filter = [ "a|^(`+devices+`)$|", "r|.*|" ] }'; } >/etc/lvm/lvmlocal.conf`)
	}
	sees(lun)
	e.judged(e.b, "lvm.paths", api.CheckFail, "a physical volume that this host does not see")
	path := "/dev/" + e.must(e.b, "ls /sys/block/$(basename $(realpath "+second+"))/slaves | head -n 1")
	sees(lun + "|" + path)
	e.judged(e.b, "lvm.paths", api.CheckFail, "LVM uses only the path "+path)
}

// allPathsFail: kvm-a starts the guest only after kvm-b has stopped it or has been reset.
func allPathsFail(e *env) {
	v := e.two
	guarded, _ := e.guarded(v)
	defer e.orAfresh()
	cut := time.Now()
	require.NoError(e, e.b.CutPaths(e.ctx, cluster.PortalA, cluster.PortalB))
	time.Sleep(8 * e.c.Profile.IOTimeout())
	e.Logf("kvm-a has the volume %.0f s after all paths failed", e.elsewhere(cut, v).Seconds())
	if e.b.Running() {
		out := e.must(e.b, "kill -0 "+guarded+" 2>/dev/null && echo runs; dmsetup table "+cluster.VG+"-"+v.Name+" || echo removed, no error; journalctl -q -b -o cat -t virtlvm --no-pager | tail -5")
		e.Logf("kvm-b was not reset: %s", out)
		require.NotContains(e, out, "runs", "SPLIT BRAIN")
		require.Contains(e, out, " error")
	}
	e.destroy(e.a, "guarded")
	require.NoError(e, e.b.Kill())
	e.boot(e.b)
	require.NoError(e, e.b.StartLockspace(e.ctx))
	e.released(v)
}
