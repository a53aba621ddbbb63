//go:build e2e

package scenario

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestThinExtension(t *testing.T) {
	defer withoutSecond(t)
	realLVM.run(t, scenario{"extension_delay", extensionDelay, false}, scenario{"extension_speed", extensionSpeed, false})
	run(t, scenario{"extension_faults", extensionFaults, true}, scenario{"extension_copy", extensionCopy, true})
}

// growing is the paused guest "grow" with a thin volume on host A.
type growing struct {
	*env
	v       cluster.Volume
	written int // MiB from the start of the disk
}

func startGrowing(e *env, lv, virtual string) *growing {
	g := &growing{env: e, v: e.make(e.a, "grow", "--no-zero --size", lv), written: 1}
	require.NoError(e, e.a.WriteFile(e.ctx, "/tmp/grow.boot", cluster.BootSector()))
	e.must(e.a, fmt.Sprintf("qemu-img create -q -f qcow2 %s %s && qemu-io -f qcow2 -c 'write -s /tmp/grow.boot 0 512' %[1]s", g.v.Path(), virtual))
	e.must(e.a, "lvchange --deltag virtlvm.format=raw --addtag virtlvm.thin "+g.v.Full())
	e.define(cluster.Guest{Name: "grow", Disks: []cluster.Disk{{Source: g.v.Path(), Format: "qcow2"}}}, e.a)
	e.must(e.a, "rm -f /var/log/libvirt/qemu/grow.log; virsh start grow --paused")
	return g
}

func (g *growing) remove() {
	for _, h := range g.hosts {
		g.must(h, "virsh destroy grow || true")
	}
	g.released(g.v)
	g.unmake("grow")
}

// await repeats a command until it succeeds, and returns its output.
func (e *env) await(h *cluster.Host, command string) (out string) {
	e.Helper()
	require.NoError(e, cluster.Eventually(e.ctx, 3*time.Minute, func() (err error) {
		out, err = h.Must(e.ctx, command)
		return err
	}))
	return out
}

func (g *growing) number(text string) float64 {
	g.Helper()
	n, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
	require.NoError(g, err)
	return n
}

// threshold waits for the threshold to be set, and returns it in MiB.
func (g *growing) threshold() int {
	return int(g.number(g.await(g.a, `virsh domstats grow --block | grep -oP 'threshold=\K.*'`))) >> 20
}

// writeTo writes consecutive requests from one virsh process, up to an offset in MiB.
func (g *growing) writeTo(end int) {
	var commands []string
	for g.written < end {
		n := min(8, end-g.written)
		commands = append(commands, fmt.Sprintf(`qemu-monitor-command grow --hmp 'qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend "write -q -P 7 %dM %dM"'`, g.written, n))
		g.written += n
	}
	g.must(g.a, "virsh "+cluster.Quote(strings.Join(commands, ";")))
}

// duringMigration migrates the guest to host B, and delays the switchover until do has returned. Unlike a guest's own
// writes, those of writeTo would continue after it and crash QEMU.
func (g *growing) duringMigration(options string, do func()) {
	const set = "virsh qemu-monitor-command grow --hmp migrate_set_parameter "
	g.must(g.a, set+"zero-page-detection none") // most of the memory is empty; ignored before QEMU 9
	g.must(g.a, "virsh migrate-setmaxdowntime grow 1")
	// Before QEMU 9, even libvirt's lowest bandwidth ends the migration within a second. A slow link holds it until QEMU has a lower one.
	restoreLink := g.throttle(g.a)
	defer restoreLink()
	g.must(g.a, "systemd-run --collect --unit grow-migrate virsh migrate --live --bandwidth 1 "+options+" grow qemu+ssh://kvm-b/system")
	g.await(g.a, "virsh domjobinfo grow | grep 'Memory processed'")
	g.must(g.a, set+"max-bandwidth 4k")
	restoreLink()
	do()
	g.must(g.a, "virsh 'migrate-setspeed grow 1000; migrate-setmaxdowntime grow 2000'")
	g.await(g.b, "sleep 3; virtlvm guests | grep 'grow.* held '")
}

// extensionLog returns a command that prints the extensions from now on, each after its Unix time.
func (g *growing) extensionLog() string {
	return "journalctl -u virtlvmd -o short-unix --since @" + strings.TrimSpace(g.must(g.a, "date +%s")) + " | grep 'lvextend.*/grow.*exit_code=0'"
}

// extensionSpeed writes at full speed through ten extensions. On a fast host, the VG has no room for as many in a row.
func extensionSpeed(e *env) {
	for n := 0; n < 10; {
		n += fillAtFullSpeed(e)
	}
}

// fillAtFullSpeed lets a new volume take most of the VG, and returns the number of extensions.
func fillAtFullSpeed(e *env) int {
	free := int((&growing{env: e}).number(e.must(e.a, "vgs --noheadings --nosuffix --units m -o vg_free vg_san")))
	g := startGrowing(e, fmt.Sprint(free/8, "M"), "100G")
	defer g.remove()
	log := g.extensionLog()
	g.threshold()
	began := time.Now()
	g.writeTo(free * 15 / 16)
	took, extensions := time.Since(began), strings.Count(e.must(e.a, log), "lvextend")
	e.Logf("wrote %d MiB in %.0f s through %d extensions", g.written, took.Seconds(), extensions)
	assert.NotContains(e, e.must(e.a, "cat /var/log/libvirt/qemu/grow.log"), "No space")
	return extensions
}

// extensionDelay compares the time from a threshold event to the end of the extension with a bare lvextend.
func extensionDelay(e *env) {
	g := startGrowing(e, "36M", "128M")
	defer g.remove()
	e.must(e.a, "systemd-run --unit grow-events -p StandardOutput=truncate:/tmp/grow.events stdbuf -oL virsh event grow block-threshold --loop --timestamp")
	defer e.must(e.a, "systemctl stop grow-events")
	log := g.extensionLog()
	defer e.unmake("growbare")
	other := e.make(e.a, "growbare", "--no-zero --size 4M")
	var ours, bare []float64
	for i := range 3 {
		g.writeTo(max(g.written, g.threshold()) + 1)
		time.Sleep(8 * time.Second) // polling would slow down the extension
		event := g.number(e.must(e.a, `date +%s.%N -d "$(tail -1 /tmp/grow.events | cut -c1-28)"`))
		line := g.await(e.a, fmt.Sprintf("%s | awk '$1 > %f {print $1, $(NF-1); exit}' | grep .", log, event))
		ended, own, _ := strings.Cut(strings.TrimSpace(line), " duration=")
		ours = append(ours, g.number(ended)-event)
		bare = append(bare, g.number(e.must(e.a, `bash -c 'TIMEFORMAT=%R; time lvextend -qq -L+4M `+other.Full()+`' 2>&1 | tail -1`)))
		e.Logf("event to end of extension %.2f s (its lvextend %s), bare lvextend %.2f s", ours[i], own, bare[i])
	}
	slices.Sort(ours)
	slices.Sort(bare)
	e.Logf("ratio of the medians %.2f (target 1.3)", ours[1]/bare[1])
	assert.NotContains(e, e.must(e.a, "cat /var/log/libvirt/qemu/grow.log"), "No space")
}

// extensionFaults covers a full VG, restarts of both daemons, and an extension during a live migration.
func extensionFaults(e *env) {
	g := startGrowing(e, "36M", "128M")
	defer g.remove()
	defer e.unmake("growfill")
	e.must(e.a, "lvcreate -qq -an -Zn -l 100%FREE -n growfill vg_san")
	g.writeTo(35)
	require.NoError(e, e.a.WriteDisk(e.ctx, "grow", 0, 1, 100<<20, 1664<<10)) // the rest of the volume
	e.must(e.a, "virsh resume grow")
	e.Log(g.await(e.a, "(virtlvm status || true) | grep 'ALARM: guest grow is paused.*vg_san is full'"))
	e.must(e.a, "systemctl restart virtlvmd "+e.a.Libvirt())
	e.must(e.b, "lvremove -qq -y vg_san/growfill")
	g.await(e.a, "virsh domstate grow | grep running")
	e.must(e.a, "virsh suspend grow")
	g.await(e.a, "! virtlvm status | grep ALARM:")

	g.duringMigration("", func() {
		size := "blockdev --getsize64 " + g.v.Path()
		before := strings.TrimSpace(e.must(e.a, size))
		g.writeTo(int(g.number(before))>>20 - 6)
		g.await(e.b, size+" | grep -vx "+before)
	})
	e.Log(e.must(e.a, "journalctl -u virtlvmd -n 100 | grep -e '--refresh.*/grow'"))
	require.NoError(e, e.b.CheckDisk(e.ctx, g.v, "qcow2", 7, 1<<20, int64(g.written-1)<<20))
}

// extensionCopy outgrows the planned size of a copy while the guest migrates to another VG.
func extensionCopy(e *env) {
	e.second()
	g := startGrowing(e, "36M", "128M")
	defer e.must(e.b, "! lvs vg_two/grow || { virsh undefine grow; virtlvm volume delete --yes vg_two/grow; }")
	defer g.remove()
	g.writeTo(10)
	e.must(e.a, "systemd-run --collect --unit grow-move virtlvm guest move grow --to-host kvm-b --to-vg vg_two --disk vda --bandwidth 1")
	const setSpeed = "virsh qemu-monitor-command grow --hmp block_job_set_speed drive-virtio-disk0 "
	g.await(e.a, setSpeed+`1k && virsh qemu-monitor-command grow --hmp 'info block-jobs' | grep 'limit 1024 '`)
	g.writeTo(30)
	g.await(e.b, "test $(blockdev --getsize64 /dev/vg_two/grow) -gt 60000000")
	g.writeTo(50)
	e.must(e.a, setSpeed+"0")
	g.await(e.a, "! systemctl is-active grow-move")
	e.must(e.b, "qemu-io -rU -t none -f qcow2 -c 'read -P 7 1M 49M' /dev/vg_two/grow")
}
