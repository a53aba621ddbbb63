//go:build e2e

package scenario

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

// TestMetadataLoss needs the watchdogs and `virtlvm lease-lost` of PROFILE=uml.
func TestMetadataLoss(t *testing.T) {
	realSanlock.run(t,
		scenario{"intact_leases", metadataLostLeasesIntact, true},
		scenario{"second_lun", metadataLostOnSecondLUN, true},
		scenario{"lost_leases", metadataAndLeasesLost, true},
	)
}

// metadataLostLeasesIntact overwrites a VG that virtlvm has created, and repairs it under a running guest.
func metadataLostLeasesIntact(e *env) {
	device := e.c.Profile.Device(2)
	e.wipeSecond()
	e.await(e.a, "virtlvm vg create "+cluster.Second+" "+device) // until virtlvmd has forgotten a wiped VG
	assert.Contains(e, e.step(e.a, "virtlvm vg recover "+cluster.Second), "is intact")
	g := e.startVictim(cluster.Second)
	// pvck's own conversion of a backup would split this line.
	e.must(e.b, "lvchange -qq $(for i in $(seq 8); do printf -- '--addtag t%0990d ' $i; done) "+g.volume.Full())
	id := e.must(e.b, "virsh domid victim")
	before := g.growAndOverwrite(device)

	e.awaitRecoveryAlarm()
	e.slowly(func() error { // its new daemon has never seen the VG
		_, err := e.a.Must(e.ctx, "virtlvm --json alarm list | grep 'kvm-a no longer sees volume group "+cluster.Second+"'")
		return err
	})
	r := e.recovery(e.a, cluster.Second)
	requireChosenFrom(e, r, e.b)
	require.Equal(e, api.LeasesIntact, r.Leases)
	require.Empty(e, r.LUNs[0].Volumes)
	e.followRecovery(cluster.Second)

	require.Equal(e, before, e.layout(e.a, cluster.Second))
	require.Equal(e, id, e.must(e.b, "virsh domid victim"), "the guest has kept running")
	g.grow()
	assert.Contains(e, e.step(e.a, "! { "+strings.Join(r.Steps[0].Commands, " && ")+"; }"), r.UUID, "a repetition must not undo the growth")
	e.refused(e.a, "victim", e.b.Name)
	g.verifyAndRemove(e.b)
	e.step(e.a, "virtlvm vg remove "+cluster.Second)
}

// metadataLostOnSecondLUN repairs a LUN from the intact one. Its metadata area is small, so a volume loses data.
func metadataLostOnSecondLUN(e *env) {
	device := e.c.Profile.Device(2)
	e.wipeSecond()
	e.must(e.a, fmt.Sprintf(`set -e; vgextend -qq -y vg_san %s
for v in hit spared; do
	lvcreate -qq -y -aey -L 8M -n $v vg_san %[1]s; qemu-io -t none -f raw -c 'write -P 7 0 8M' /dev/vg_san/$v; lvchange -an vg_san/$v
done`, device))
	before := e.layout(e.a, cluster.VG)
	pv := e.must(e.a, "pvs --noheadings -o pv_uuid "+device)
	named := "--device=" + pv + "=" + device

	e.overwrite(device)
	assert.Contains(e, e.recovery(e.a, cluster.VG).Problem, "--device "+pv+"=", "no volume is active, so nothing identifies the LUN")
	e.must(e.b, "mkswap -q "+device+" 64 && sync")
	foreign := e.recovery(e.a, cluster.VG, named, "--accept-outdated", "--overwritten=4M")
	assert.Contains(e, foreign.Problem, "holds something else (swap)")
	require.Empty(e, foreign.Steps)
	e.overwrite(device)
	e.must(e.b, "lvchange -qq --addtag flagged vg_san/vm1 && lvchange -qq --deltag flagged vg_san/vm1") // LVM stores the flag MISSING

	r := e.recovery(e.a, cluster.VG, named)
	require.Equal(e, api.CopyCurrent, r.Freshness, r.Problem)
	require.Equal(e, []api.DamagedLUN{{PV: pv, Device: device, Overwritten: 4 << 20, Volumes: []string{"hit"}}}, r.LUNs)
	e.followRecovery(cluster.VG, named)

	require.Equal(e, before, e.layout(e.b, cluster.VG))
	e.must(e.b, "virtlvm run vg_san/spared -- qemu-io -r -t none -f raw -c 'read -P 7 0 8M' /dev/vg_san/spared")
	e.unmake("hit", "spared")
	e.step(e.a, "virtlvm vg reduce vg_san "+device)
}

// metadataAndLeasesLost overwrites the only VG, with the lockspace and the global lock, under a protected guest.
func metadataAndLeasesLost(e *env) {
	require.Contains(e, e.must(e.a, "lvs -a --noheadings -o devices vg_san/lvmlock"), "(0)", "it needs new hosts, because it moves the leases")
	e.wipeSecond()
	g := e.startVictim(cluster.VG)
	e.step(e.b, "virtlvm guest register victim && virtlvm ha enable victim")
	before := g.growAndOverwrite(e.c.Profile.Device(1))

	// On a slow machine, the leases may have expired already.
	r := e.recovery(e.a, cluster.VG)
	if e.must(e.b, "virsh domstate victim") != "shut off" {
		require.NotEmpty(e, r.Steps, r.Problem)
		assert.Equal(e, []string{"virsh shutdown --domain victim"}, r.Steps[0].Commands)
		assert.NotContains(e, fmt.Sprint(r.Steps), "locktype", "no new leases while a guest runs")
	}
	e.await(e.b, "sleep 5; virsh domstate victim | grep 'shut off'")
	e.awaitRecoveryAlarm()

	// kvm-a forgets its devices and lockspace, as after a reset by the watchdog, and kvm-b has the only current copy.
	e.must(e.a, "sync")
	require.NoError(e, e.a.Kill())
	e.must(e.b, "systemctl stop "+cluster.Units)
	e.boot(e.a)
	r = e.recovery(e.a, cluster.VG)
	assert.Equal(e, api.CopyUncertain, r.Freshness, r.Problem)
	assert.Contains(e, fmt.Sprint(r.Doubts), "kvm-b may have a newer copy")
	require.Empty(e, r.Steps)
	e.must(e.b, "systemctl start "+cluster.Units)
	e.slowly(func() error {
		if r = e.recovery(e.a, cluster.VG); r.Freshness != api.CopyCurrent {
			return fmt.Errorf("%s: %s", r.Problem, r.Doubts)
		}
		return nil
	})
	requireChosenFrom(e, r, e.b)
	require.Equal(e, api.LeasesLost, r.Leases)
	require.Empty(e, r.LUNs[0].Volumes)

	e.step(e.a, `set -e; cd $(mktemp -d); virtlvm report all.tar.gz; tar -xzf all.tar.gz --strip-components=1
grep -m1 seqno kvm-a/metadata-vg_san kvm-b/metadata-vg_san; cp kvm-a/metadata-vg_san /tmp/stale; rm -r "$PWD"`)
	stale := e.recovery(e.a, cluster.VG, "--file=/tmp/stale")
	assert.Equal(e, api.CopyOutdated, stale.Freshness, stale.Problem)
	require.Empty(e, stale.Steps)

	e.followRecovery(cluster.VG)
	require.NoError(e, makeDisks(e.ctx, e.c)) // their leases have moved
	require.Equal(e, before, e.layout(e.a, cluster.VG))

	on, other := e.awaitRestart()
	e.refused(other, "victim", on.Name)
	for _, h := range e.hosts {
		assert.Equal(e, api.CheckPass, e.results(h)["lvm.global_lock"].State, h.Name)
	}
	e.step(on, "virtlvm ha disable victim && virtlvm guest unregister victim")
	g.verifyAndRemove(on)
}

// victim is a paused guest on kvm-b, with a thin disk that has a pattern in each MiB up to written.
type victim struct {
	*env
	volume  cluster.Volume
	written int
}

func (e *env) startVictim(vg string) *victim {
	g := &victim{env: e, volume: cluster.Volume{Group: vg, Name: "victim"}}
	e.must(e.b, fmt.Sprintf("virtlvm volume create %s --thin --size 256M && virtlvm volume deactivate %[1]s", g.volume.Full()))
	e.define(cluster.Guest{Name: "victim", Disks: []cluster.Disk{{Source: g.volume.Path(), Format: "qcow2"}}}, e.b)
	e.must(e.b, "virsh start victim --paused")
	require.NoError(e, e.a.WriteFile(e.ctx, "/tmp/victim.xml", []byte(e.must(e.b, "virsh dumpxml --inactive victim"))))
	e.must(e.a, "virsh define /tmp/victim.xml")
	return g
}

// grow fills the volume until virtlvmd extends it, and then writes to the new extents.
func (g *victim) grow() {
	size := "blockdev --getsize64 " + g.volume.Path()
	before := g.must(g.b, size)
	bytes, err := strconv.Atoi(before)
	require.NoError(g, err)
	g.writeTo(bytes>>20 - 3)
	g.Logf("%s has grown from %s to %s bytes", g.volume.Full(), before, g.await(g.b, "sleep 2; "+size+" | grep -vx "+before))
	g.writeTo(bytes>>20 + 2)
}

func (g *victim) writeTo(end int) {
	var commands []string
	for ; g.written < end; g.written++ {
		commands = append(commands, cluster.WriteCommands("victim", "virtio", "virtio-disk0", byte(g.written+1), int64(g.written)<<20, 1<<20))
	}
	require.NoError(g, g.b.WriteDevice(g.ctx, commands...))
}

// growAndOverwrite leaves kvm-a with a backup from before the growth, and returns the last layout of the VG.
func (g *victim) growAndOverwrite(device string) string {
	g.must(g.a, "vgs "+g.volume.Group+" && systemctl stop "+cluster.Units) // its surveys would update the backup
	g.grow()
	g.must(g.b, "sleep 10") // for another extension
	layout := g.layout(g.b, g.volume.Group)
	g.overwrite(device)
	g.must(g.a, "systemctl start "+cluster.Units)
	return layout
}

// verifyAndRemove stops the guest, and reads its whole disk on kvm-a.
func (g *victim) verifyAndRemove(on *cluster.Host) {
	g.destroy(on, "victim")
	reads := fmt.Sprintf("-c 'read -q -P 0 %dM %dM'", g.written, 256-g.written)
	for mib := range g.written {
		reads += fmt.Sprintf(" -c 'read -q -P %d %dM 1M'", mib+1, mib)
	}
	run := "virtlvm run " + g.volume.Full() + " -- "
	require.Empty(g, strings.TrimSpace(g.await(g.a, run+"qemu-io -r -t none -f qcow2 "+reads+" "+g.volume.Path())))
	g.step(g.a, run+"qemu-img check "+g.volume.Path())
	for _, h := range g.hosts {
		g.must(h, "! virsh domuuid victim || virsh undefine victim")
	}
	g.await(g.a, "virtlvm volume delete --yes "+g.volume.Full())
}

func (e *env) awaitRestart() (on, other *cluster.Host) {
	require.NoError(e, cluster.Eventually(e.ctx, 10*time.Minute, func() error {
		on, other = other, on
		if on == nil {
			on, other = e.a, e.b
		}
		_, err := on.Must(e.ctx, "sleep 5; virsh domstate victim | grep -x running")
		return err
	}))
	return on, other
}

func (e *env) awaitRecoveryAlarm() {
	e.slowly(func() error {
		out, err := e.b.Must(e.ctx, "virtlvm --json alarm list | grep -E 'virtlvm vg recover|recover-from-a-disaster'")
		if err == nil {
			e.Log(out)
		}
		return err
	})
}

func (e *env) overwrite(device string) {
	e.step(e.b, "dd if=/dev/zero bs=1M count=4 oflag=direct status=none of="+device)
}

// layout describes the volumes of a VG, without the tags that starts and stops change.
func (e *env) layout(h *cluster.Host, vg string) string {
	return e.must(h, "lvs --noheadings -o lv_name,lv_uuid,lv_size,seg_pe_ranges "+vg)
}

func (e *env) recovery(h *cluster.Host, vg string, options ...string) (r api.VGRecovery) {
	e.Helper()
	require.NoError(e, h.Ask(e.ctx, &r, append([]string{"vg", "recover", vg}, options...)...))
	return r
}

// requireChosenFrom checks that a host has the only current copy, and that it is known to be current.
func requireChosenFrom(e *env, r api.VGRecovery, h *cluster.Host) {
	e.Helper()
	require.Equal(e, api.CopyCurrent, r.Freshness, "%s %s", r.Problem, r.Doubts)
	require.True(e, r.Copies[0].Chosen)
	require.Equal(e, h.Name, r.Copies[0].Host)
	isOlder := func(c api.MetadataCopy) bool { return c.Host != h.Name && c.Seqno < r.Copies[0].Seqno }
	require.True(e, slices.ContainsFunc(r.Copies, isOlder), "%+v", r.Copies)
}

// printedStep matches the hosts of a step, and its commands.
var printedStep = regexp.MustCompile(`(?m)^\d+\. On ([^:]+):.*\n(?:.+\n)*\n((?:    .*\n)+)`)

// followRecovery pastes what `virtlvm vg recover` prints on kvm-a into the shells of the hosts.
func (e *env) followRecovery(vg string, options ...string) {
	text := e.step(e.a, "! virtlvm vg recover "+vg+" "+strings.Join(options, " ")) + "\n"
	steps := printedStep.FindAllStringSubmatch(text, -1)
	require.Len(e, steps, strings.Count(text, ". On kvm-"))
	require.NotEmpty(e, steps)
	for _, step := range steps {
		for _, h := range e.hosts {
			if !slices.Contains(strings.Split(step[1], ", "), h.Name) {
				continue
			}
			if strings.TrimSpace(step[2]) == "virtlvm check" { // alarms end with the daemon's next survey
				e.await(h, "sleep 5; "+step[2])
			} else {
				e.step(h, step[2])
			}
		}
	}
	assert.Contains(e, e.step(e.b, "virtlvm vg recover "+vg), "is intact")
}
