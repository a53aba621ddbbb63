//go:build e2e

package scenario

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestLossPull(t *testing.T) {
	run(t,
		scenario{"virsh_pull_killed", func(e *env) { virshPullKilled(e, "") }, false},
		scenario{"virsh_pull_to_base_killed", func(e *env) { virshPullKilled(e, "--base /dev/vg_san/lpull-base") }, false},
		scenario{"virsh_pull_stopped", virshPullStopped, false},
		scenario{"restore_killed", restoreKilledAsItEnds, false},
		scenario{"undeclared_format", undeclaredBackingFormat, false},
		scenario{"flatten_power_cut", flattenPowerCut, true},
	)
}

const (
	pullTop      = "/dev/vg_san/lpull-top"
	pullDisk     = "<disk type='block'><driver type='qcow2' cache='none'/><source dev='" + pullTop + "'/><target dev='vda'/></disk>"
	pullHasLink  = "lvs -o lv_tags " + pullTop + " | grep virtlvm.link"
	pullKillQEMU = "kill -9 $(cat /run/libvirt/qemu/lpull.pid)"
	pullHasJob   = "virsh blockjob lpull vda --raw | grep type="
)

// startPullGuest runs a paused guest, which flushes nothing, on a chain that virsh has made.
func (e *env) startPullGuest() {
	e.must(e.a, `set -e
for lv in base mid top; do lvcreate -qq -y -aey -L 40M -n lpull-$lv vg_san; done
cd /dev/vg_san
qemu-img create -q -f qcow2 lpull-base 32M
qemu-io -f qcow2 -c 'write -q -P 7 1M 4M' lpull-base
qemu-img create -q -f qcow2 -F qcow2 -b $PWD/lpull-base lpull-mid
qemu-io -f qcow2 -c 'write -q -P 7 5M 4M' lpull-mid
cd /; lvchange -an vg_san/lpull-{base,mid,top}`)
	e.defineWith(e.a, "lpull", "",
		"<disk type='block'><driver type='qcow2' cache='none'/><source dev='/dev/vg_san/lpull-mid'/><target dev='vda'/></disk>")
	e.must(e.a, `set -e; virsh -q start --paused lpull; virtlvm volume activate vg_san/lpull-top
virsh -q snapshot-create-as lpull --disk-only --no-metadata --diskspec vda,stype=block,file=`+pullTop)
	e.await(e.a, pullHasLink+".*lpull-mid") // it is provisional at first
}

// hasPulledData reads through the guest's QEMU, because a definition overrides the headers.
func (e *env) hasPulledData(h *cluster.Host) {
	out := e.must(h, filler{e, "lpull", h}.io("read -P 7 1M 8M")+" && tail -n 3 /var/log/libvirt/qemu/lpull.log")
	require.Contains(e, out, "read 8388608/8388608")
	require.NotContains(e, out, "failed")
}

// withFrozenDaemon runs commands while virtlvmd of the first host is frozen.
func (e *env) withFrozenDaemon(commands string) {
	e.must(e.a, `set -e; daemon=$(systemctl show -P MainPID virtlvmd); kill -STOP $daemon; trap "kill -CONT $daemon" EXIT; `+commands)
}

func virshPullKilled(e *env, options string) {
	defer e.removeGuests("lpull")
	e.startPullGuest()
	e.withFrozenDaemon("virsh -q blockpull lpull vda --wait " + options + "; " + pullKillQEMU)
	e.await(e.a, "virsh -q start lpull")
	e.hasPulledData(e.a)
	e.must(e.a, "virtlvm volume flatten vg_san/lpull-top && ! "+pullHasLink+" && "+pullKillQEMU)
	e.await(e.a, "virsh -q start lpull")
	e.hasPulledData(e.a)
}

// virshPullStopped lets QEMU exit properly, so the pull is complete although the daemon has never seen it.
func virshPullStopped(e *env) {
	defer e.removeGuests("lpull")
	e.startPullGuest()
	e.withFrozenDaemon(`virsh -q blockpull lpull vda --wait; qemu=$(cat /run/libvirt/qemu/lpull.pid); kill $qemu
while ls -l /proc/$qemu/fd 2>/dev/null | grep -q /dev/; do sleep .1; done`)
	e.await(e.a, "virsh domstate lpull | grep 'shut off'")
	assert.NotContains(e, e.must(e.a, "virsh -q start lpull && ! "+pullHasLink+" && virsh dumpxml lpull"), "lpull-mid")
	e.hasPulledData(e.a)
}

func restoreKilledAsItEnds(e *env) {
	defer e.must(e.a, "rm -rf /srv/lpull")
	defer e.removeGuests("lpull")
	e.must(e.a, `set -e; mkdir -m 755 /srv/lpull /srv/lpull/backups; truncate -s 32M /srv/lpull/raw
qemu-io -f raw -c 'write -q -P 7 1M 8M' /srv/lpull/raw
virtlvm guest create lpull --image /srv/lpull/raw --vg vg_san --memory 64M --network none
virtlvm backup create lpull --to-dir /srv/lpull/backups
virtlvm backup restore lpull --dir /srv/lpull/backups --start --bandwidth 1`)
	const copying = "grep -q /srv/lpull/backups /etc/libvirt/qemu/lpull.xml"
	e.await(e.a, pullHasJob+" || ! "+copying)
	e.withFrozenDaemon("while " + copying + "; do sleep .1; done; " + pullKillQEMU)
	e.await(e.a, "virsh domstate lpull | grep 'shut off'")
	e.await(e.a, "virtlvm guest start lpull --on "+e.a.Name)
	e.hasPulledData(e.a)
	e.await(e.a, "! lvs -o lv_name,lv_tags vg_san | grep 'lpull.*virtlvm.restoring'")
	e.hasPulledData(e.a)
}

func flattenPowerCut(e *env) {
	defer e.removeGuests("lpull")
	e.startPullGuest()
	e.must(e.a, "virtlvm guest register lpull && virtlvm volume flatten vg_san/lpull-top --bandwidth 1 --detach")
	e.await(e.a, pullHasJob+" || ! "+pullHasLink)
	e.must(e.a, "kill -STOP $(systemctl show -P MainPID virtlvmd)")
	e.await(e.a, "! "+pullHasJob)
	require.NoError(e, e.a.Kill())
	e.await(e.b, "virtlvm volume flatten vg_san/lpull-top")
	e.await(e.b, "virtlvm guest start lpull --on "+e.b.Name)
	e.hasPulledData(e.b)
	e.returns(e.a)
	e.must(e.b, "virsh -q destroy lpull")
	e.await(e.a, "virtlvm guest start lpull --on "+e.a.Name)
	e.hasPulledData(e.a)
}

// undeclaredBackingFormat removes the backing format from a header, as qemu-img before 6.1 could omit it.
func undeclaredBackingFormat(e *env) {
	defer e.removeGuests("lpull")
	create := func(options string) {
		e.must(e.a, `virtlvm run vg_san/lpull-{base,data,top} -- bash -ec 'cd /dev/vg_san
qemu-img create -q -f qcow2 `+options+` lpull-base 8M
qemu-img create -q -f qcow2 -F qcow2 -b $PWD/lpull-base lpull-top
dd if=/dev/zero of=lpull-top bs=8 seek=14 count=1 conv=notrunc,fsync'`)
	}
	e.must(e.a, "set -e; for lv in base data top; do virtlvm volume create vg_san/lpull-$lv --size 16M; done")
	create("")
	e.defineWith(e.a, "lpull", "", pullDisk)
	assert.Contains(e, e.must(e.a, "! virtlvm volume flatten vg_san/lpull-top 2>&1"), "nothing declares the format")
	e.must(e.a, "virsh -q start lpull && virsh -q destroy lpull")
	create("-o data_file=$PWD/lpull-data")
	e.refused(e.a, "lpull", "nothing declares the format")
}
