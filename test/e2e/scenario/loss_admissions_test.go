//go:build e2e

package scenario

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestLossMigrationWithVolumes(t *testing.T) {
	defer withoutSecond(t)
	run(t,
		scenario{"move_registered", moveRegisteredWithDisk, true},
		scenario{"move_cut_early", moveCutBeforeSwitchover, true},
		scenario{"move_cut_late", moveCutAfterSwitchover, true},
		scenario{"copy_shareable", copyShareableDisk, true})
}

const moveWanderer = "virtlvm guest move wanderer --to-host kvm-b --to-vg vg_two --disk vda"

// startWanderer starts a registered guest on kvm-a, with the pattern 1 on its disk.
func (e *env) startWanderer() (remove func()) {
	e.second()
	e.must(e.a, "truncate -s 32M /srv/wanderer.raw && "+
		"virtlvm guest create wanderer --image /srv/wanderer.raw --vg vg_san --memory 64M --network none && rm /srv/wanderer.raw")
	e.start(e.a, "wanderer")
	// Unlike a guest's write, that of the monitor fails until the thin volume has been extended.
	require.NoError(e, cluster.Eventually(e.ctx, 5*time.Minute, func() error {
		if err := e.a.WriteDisk(e.ctx, "wanderer", 0, 1, 1<<20, 24<<20); err != nil {
			return err
		}
		return e.a.CheckDisk(e.ctx, cluster.Volume{Name: "wanderer-vda"}, "qcow2", 1, 1<<20, 24<<20)
	}))
	return func() { e.until(e.b, "virtlvm guest stop wanderer --force; virtlvm guest delete wanderer --yes") }
}

// wandererHas checks the disk with which the guest runs on kvm-b.
func (e *env) wandererHas(vg string, pattern byte) {
	e.Helper()
	v := cluster.Volume{Group: vg, Name: "wanderer-vda"}
	require.Contains(e, e.must(e.b, "virsh domblklist wanderer"), v.Path())
	require.NoError(e, e.b.CheckDisk(e.ctx, v, "qcow2", pattern, 1<<20, 1<<20))
}

// moveWandererUnattended begins a slow move, and stops the source's daemon during the copy.
// On a slow machine, systemd would restart that daemon before the power cut, whose reboot undoes the setting.
func (e *env) moveWandererUnattended() {
	e.must(e.a, "systemctl service-watchdogs no")
	e.must(e.a, moveWanderer+" --bandwidth 1 --detach")
	e.must(e.a, `timeout 300 sh -c 'until virsh domjobinfo wanderer 2>&1 | grep -q "File processed"; do sleep 0.2; done' &&
kill -STOP $(systemctl show -P MainPID virtlvmd)`)
}

func moveRegisteredWithDisk(e *env) {
	defer e.startWanderer()()
	e.must(e.a, moveWanderer)
	e.wandererHas("vg_two", 1)
	e.until(e.a, "virsh domblklist wanderer | grep /dev/vg_two/")
}

// moveCutBeforeSwitchover restarts the guest on the destination from its old disk, which the returning source must accept.
func moveCutBeforeSwitchover(e *env) {
	defer e.startWanderer()()
	e.moveWandererUnattended()
	require.NoError(e, e.a.Kill())
	e.until(e.b, "virtlvm guest start wanderer --on kvm-b")
	e.rejoin(e.a)
	e.until(e.a, "vgchange --lockstart vg_two && lvs vg_two && ! lvs vg_two/wanderer-vda")
	e.wandererHas("vg_san", 1)
	require.NotContains(e, e.must(e.b, "lvs -o lv_tags vg_san/wanderer-vda"), "superseded")
}

func moveCutAfterSwitchover(e *env) {
	defer e.startWanderer()()
	e.until(e.b, "virsh dumpxml wanderer >/run/outdated.xml && sed -i '/<uuid>/d; s/<name>wanderer/<name>outdated/' /run/outdated.xml")
	e.moveWandererUnattended()
	e.until(e.b, "virsh domstate wanderer | grep running")
	require.NoError(e, e.b.WriteDisk(e.ctx, "wanderer", 0, 7, 1<<20, 1<<20))
	require.NoError(e, e.a.Kill())
	require.Contains(e, e.must(e.b, "! virsh create /run/outdated.xml 2>&1"), "may be out of date")
	e.destroy(e.b, "wanderer")
	e.until(e.b, "virtlvm guest start wanderer --on kvm-b")
	e.wandererHas("vg_two", 7)
	e.rejoin(e.a)
	e.until(e.a, "vgchange --lockstart vg_two && lvs -o lv_tags vg_san/wanderer-vda | grep superseded | grep -v -e pivot -e leaving")
	e.until(e.a, "virsh domblklist wanderer | grep /dev/vg_two/")
}

// copyShareableDisk checks the migration of a guest that has no exclusive lock, and therefore gets no grant.
func copyShareableDisk(e *env) {
	const guest, file = "sharer", "/var/lib/libvirt/images/sharer.raw"
	defer e.unmake("quorum")
	for _, h := range e.hosts {
		defer e.must(h, "virsh -q 'destroy sharer; undefine sharer'; rm -f "+file)
		e.must(h, "truncate -s 8M "+file)
	}
	v := e.make(e.a, "quorum", "--size 8M")
	e.define(cluster.Guest{Name: guest, Disks: []cluster.Disk{{Source: v.Path(), Shareable: true}, {Type: "file", Source: file}}}, e.a)
	e.start(e.a, guest)
	require.NoError(e, e.a.WriteDisk(e.ctx, guest, 0, 0x5a, 1<<20, 64<<10))
	e.must(e.b, "virtlvm volume activate --shared "+v.Full()) // as for another guest; libvirt copies only to an existing device
	refusal := e.migrate(e.a, e.b, guest, "--copy-storage-all", "--migrate-disks", "vda,vdb")
	require.Contains(e, refusal.Stderr, "would copy "+v.Full()+" onto itself")
	require.Zero(e, e.migrate(e.a, e.b, guest, "--copy-storage-all").Exit)
	require.NoError(e, e.b.CheckDisk(e.ctx, v, "raw", 0x5a, 1<<20, 64<<10))
}
