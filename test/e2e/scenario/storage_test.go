//go:build e2e

package scenario

import (
	"fmt"
	"path"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

func TestStorage(t *testing.T) {
	realLVM.run(t, scenario{"luns", changeLUNs, true})
	run(t, scenario{"live_compact", liveCompact, true})
	realLVM.run(t, scenario{"evacuation_speed", evacuationSpeed, true}, scenario{"replace_san", replaceSAN, true})
}

const fillerMiB = 256

// filler is a guest whose boot sector keeps writing its first MiB. A loop on its host fills the following ones.
type filler struct {
	*env
	name string
	host *cluster.Host
}

// fillerTemplate creates the template for fillers.
func (e *env) fillerTemplate() string {
	const template = "vg_san/st-base"
	require.NoError(e, e.a.WriteFile(e.ctx, "/root/st.raw", cluster.BootSector()))
	e.must(e.a, fmt.Sprintf("truncate -s %dM /root/st.raw && virtlvm volume import /root/st.raw %s --from-format raw --thin && virtlvm volume template %[2]s", fillerMiB, template))
	return template
}

// startFiller creates and starts a registered guest, and logs its life cycle events.
func (e *env) startFiller(h *cluster.Host, name, image string) filler {
	e.must(h, fmt.Sprintf("virtlvm guest create %s --memory 64M --network none --image %s && virsh start %[1]s && echo 1 >/run/%[1]s.end && rm -f /run/%[1]s.events && "+
		"systemd-run -qG -u %[1]s-events -p StandardOutput=file:/run/%[1]s.events stdbuf -oL virsh event %[1]s lifecycle --loop", name, image))
	return filler{e, name, h}
}

func (f filler) io(command string) string {
	return fmt.Sprintf(`virsh qemu-monitor-command %s --hmp "qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend \"%s\""`, f.name, command)
}

// during fills at least one MiB, and another every few seconds until work returns. It returns the end of the data in MiB.
func (f filler) during(work func()) int {
	script := fmt.Sprintf(`while n=$(cat /run/%s.end); %s && echo $((n + 1)) >/run/%[1]s.end; sleep 4; test -e /run/%[1]s.fill -a $n -lt %[3]d; do :; done`,
		f.name, f.io("write -q -P 7 ${n}M 1M"), fillerMiB-20)
	require.NoError(f, f.host.WriteFile(f.ctx, "/run/"+f.name+".fill", []byte(script)))
	f.must(f.host, fmt.Sprintf(`systemd-run -qG -u %s-fill bash /run/%[1]s.fill && sleep 2`, f.name))
	func() {
		defer f.await(f.host, fmt.Sprintf("rm -f /run/%s.fill; ! systemctl is-active %[1]s-fill", f.name))
		work()
	}()
	end, err := strconv.Atoi(f.must(f.host, "cat /run/"+f.name+".end"))
	require.NoError(f, err)
	return end
}

// stop checks that the guest has never paused for lack of space.
func (f filler) stop() {
	f.must(f.host, "virtlvm guest stop --force "+f.name)
	events := f.must(f.host, fmt.Sprintf("systemctl stop %s-events; cat /run/%[1]s.events", f.name))
	assert.Contains(f, events, "Stopped")
	assert.NotContains(f, events, "I/O Error")
}

// contains checks the whole disk of the stopped guest.
func (f filler) contains(end int) {
	f.Helper()
	const flat = "/var/tmp/filler.raw"
	defer f.must(f.host, "rm -f "+flat)
	f.must(f.host, fmt.Sprintf("virtlvm run --guest %s -- qemu-img convert -f qcow2 %s %s", f.name, topLayer(f.name), flat))
	f.must(f.host, fmt.Sprintf("qemu-io -r -f raw -c 'read -P 7 1M %dM' -c 'read -P 0 %dM %dM' %s", end-1, end, fillerMiB-end, flat))
	require.NoError(f, f.host.AllWrittenTo(f.ctx, flat))
	f.Logf("%s has all of its %d MiB", f.name, end)
}

func (e *env) group(h *cluster.Host, name string) (g api.VolumeGroup) {
	require.NoError(e, h.Ask(e.ctx, &g, "vg", "show", name))
	return g
}

// changeLUNs adds a LUN, grows it on the iSCSI profile, and removes it from under a running guest.
func changeLUNs(e *env) {
	e.wipeSecond()
	first, added := e.c.Profile.Device(1), e.c.Profile.Device(2)
	name := added
	if e.c.Profile.ISCSI {
		require.NoError(e, e.c.SetLUN(e.ctx, 3, 1<<30))
		added = e.c.Profile.Device(3)
		name = path.Base(added)
	}
	assert.Contains(e, e.step(e.a, "! virtlvm vg extend vg_san "+first+" 2>&1"), "choose an empty device")
	e.step(e.a, "virtlvm vg extend vg_san "+name)
	if e.c.Profile.ISCSI {
		before := e.group(e.a, cluster.VG).Size
		require.NoError(e, e.c.SetLUN(e.ctx, 3, 2<<30))
		e.step(e.b, "virtlvm vg grow vg_san")
		assert.Equal(e, before+1<<30, e.group(e.a, cluster.VG).Size)
		assert.Len(e, e.group(e.b, cluster.VG).LUNs[1].Hosts[0].Paths, 2)
	}
	assert.NotContains(e, e.step(e.b, "virtlvm vg show vg_san"), "\n- ")
	assert.Contains(e, e.step(e.a, "! virtlvm vg reduce vg_san "+first+" 2>&1"), "vg evacuate")

	e.must(e.a, "pvchange -x n "+first)
	template := e.fillerTemplate()
	g := e.startFiller(e.a, "st-lun", template)
	e.must(e.a, "pvchange -x y "+first)

	const throttle = " >/sys/module/dm_mirror/parameters/raid1_resync_throttle"
	e.must(e.a, "modprobe dm_mirror; echo 1"+throttle+" && pvmove -b -i 120 -n st-lun-vda "+added)
	e.Log(e.await(e.a, "virtlvm status | grep 'pvmove.*st-lun.*pause'"))
	e.must(e.a, "echo 100"+throttle+" && pvmove --abort -n st-lun-vda "+added)

	end := g.during(func() { e.step(e.b, "virtlvm vg reduce vg_san "+added+" --plan && virtlvm vg reduce vg_san "+added) })
	assert.Len(e, e.group(e.a, cluster.VG).LUNs, 1)
	assert.Empty(e, e.must(e.b, "wipefs "+added))
	assert.Equal(e, "/dev/vg_san/st-lun-vda", e.must(e.b, "echo "+topLayer(g.name)))
	g.stop()
	g.contains(end)
	e.must(e.b, "virtlvm guest delete st-lun --yes && lvremove -qq -y "+template)
}

// liveCompact returns what a running guest has discarded.
func liveCompact(e *env) {
	template := e.fillerTemplate()
	g := e.startFiller(e.a, "st-trim", template)
	e.must(e.a, "lvextend -qq -L 240M vg_san/st-trim-vda")
	e.must(e.a, strings.Join([]string{g.io("write -q -P 9 56M 200M"), g.io("write -q -P 7 1M 1M"), g.io("discard -q 56M 200M"), g.io("flush")}, " && "))
	var before, after api.Volume
	require.NoError(e, e.b.Ask(e.ctx, &before, "volume", "show", "vg_san/st-trim-vda"))
	assert.Greater(e, before.Reclaimable, int64(100<<20))
	end := g.during(func() { e.step(e.b, "virtlvm volume list && virtlvm volume compact vg_san/st-trim-vda") })
	require.NoError(e, e.b.Ask(e.ctx, &after, "volume", "show", "vg_san/st-trim-vda"))
	assert.Less(e, after.Size, before.Size-100<<20)
	g.stop()
	g.contains(end)
	e.must(e.b, "virtlvm guest delete st-trim --yes && lvremove -qq -y "+template)
}

// evacuationSpeed compares the evacuation of one volume with qemu-img. The time of a bare comparison is subtracted.
func evacuationSpeed(e *env) {
	const images = " /dev/vg_two/st-timed /dev/vg_san/st-timed"
	e.wipeSecond()
	e.step(e.b, "virtlvm vg create vg_two "+e.c.Profile.Device(2))
	e.must(e.a, "for vg in vg_two vg_san; do lvcreate -qq -y -aey -L 2G -n st-timed $vg; done; yes | dd of=/dev/vg_two/st-timed bs=4M count=512 iflag=fullblock oflag=direct")
	var convert time.Duration
	for range 2 { // the first one allocates the LUN's sparse file
		convert = e.took(e.a, "qemu-img convert -n -t none -T none -f raw -O raw"+images+"; sync /dev/vg_san/st-timed")
	}
	verify := e.took(e.a, "qemu-img compare -T none -f raw -F raw"+images)
	e.must(e.a, "lvremove -qq -y vg_san/st-timed && lvchange -an vg_two/st-timed")
	settle()
	whole := e.took(e.a, "virtlvm vg evacuate vg_two --to-vg vg_san")
	e.value("vg_evacuate_verification", verify)
	e.compareOnce("vg_evacuate", whole-verify, convert, 1.5)
	e.step(e.a, "virtlvm volume delete vg_san/st-timed && virtlvm vg remove vg_two")
}

// replaceSAN evacuates and removes the VG with the global lock. At the end, it creates that again for other scenarios.
func replaceSAN(e *env) {
	e.wipeSecond()
	dir, template := e.nfsShare(e.b, e.hosts...), e.fillerTemplate()
	g, clone := e.startFiller(e.a, "st-main", template), e.startFiller(e.b, "st-clone", template+" --linked")
	snapshots := map[string]int{}
	for _, name := range []string{"first", "second"} {
		snapshots[name] = g.during(func() {})
		e.must(e.a, "virtlvm backup create st-main --to-dir "+dir+" && virtlvm snapshot create st-main "+name)
	}
	e.must(e.a, "virtlvm backup policy set st --schedule never --dir "+dir)
	require.True(e, e.group(e.a, cluster.VG).GlobalLock)
	overlays := " virtlvm.format=qcow2 " + e.mid.Full() + " " + e.top.Full()
	e.must(e.a, "lvchange --addtag"+overlays)

	var cloneEnd int
	end := g.during(func() { cloneEnd = clone.during(func() { e.replaceVG(cluster.VG, cluster.Second, 2) }) })
	assert.Contains(e, e.must(e.b, "virsh dumpxml st-clone"), "/dev/vg_two/st-base")
	assert.Contains(e, e.step(e.b, "virtlvm backup create st-main --to-dir "+dir), "created incremental backup")
	e.step(e.a, "virtlvm backup policy delete st && virtlvm status && virtlvm guest migrate st-clone --to-host kvm-a")
	clone.stop()
	clone.contains(cloneEnd)
	g.stop()
	g.contains(end)
	for name, end := range snapshots {
		e.must(e.b, "virtlvm snapshot revert st-main "+name)
		g.contains(end)
	}
	e.must(e.a, "virtlvm guest delete st-main --yes && virtlvm backup restore st-main --to-vg vg_two --dir "+dir)
	g.contains(end)
	e.must(e.a, "virtlvm guest delete st-main --yes && virtlvm guest delete st-clone --yes && lvremove -qq -y vg_two/st-base")

	e.replaceVG(cluster.Second, cluster.VG, 1)
	e.must(e.a, "lvchange --deltag"+overlays)
	d := &suite.disks
	for _, v := range []*cluster.Volume{&d.one, &d.two, &d.base, &d.mid, &d.top} {
		moved, err := e.c.Volumes(e.ctx, v.Name)
		require.NoError(e, err)
		*v = moved[0]
	}
}

func (e *env) replaceVG(from, to string, lun int) {
	e.step(e.a, "virtlvm vg create "+to+" "+e.c.Profile.Device(lun))
	e.step(e.a, fmt.Sprintf("virtlvm vg evacuate %s --to-vg %s --plan && virtlvm vg evacuate %[1]s --to-vg %[2]s", from, to))
	assert.Contains(e, e.step(e.b, "! virtlvm volume create "+from+"/st-late --size 4M 2>&1"), "--reopen")
	e.step(e.b, "virtlvm vg remove "+from)
	for _, h := range e.hosts {
		assert.NotContains(e, e.must(h, "vgs; lvmlockctl --info; sanlock status; dmsetup ls"), from)
		assert.True(e, e.group(h, to).GlobalLock)
	}
}
