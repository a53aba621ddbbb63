//go:build e2e

package scenario

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
)

// TestLossJobs covers operations of virsh that must work as they do without the gate.
func TestLossJobs(t *testing.T) {
	run(t,
		scenario{"shutdown_in_job", shutdownInJob, true},
		scenario{"checkpoint_below_snapshot", checkpointBelowSnapshot, true},
		scenario{"unrecorded_pivot", func(e *env) { unrecordedPivot(e, "") }, true},
		scenario{"unrecorded_pivot_new_daemon", func(e *env) { unrecordedPivot(e, withNewDaemon) }, true},
		scenario{"quiet_log", quietLog, true},
		scenario{"reused_name", reusedName, true},
		scenario{"revert", revertExternal, true},
		scenario{"revert_internal", revertInternal, true},
		scenario{"simultaneous_starts", simultaneousStarts, true},
	)
}

const (
	jobFiles = "/var/lib/libvirt/images/jobs"
	// jobsPowerOff enters the ACPI state S5, as the guest's system would, once the firmware has mapped the port. Only the state
	// tells the result, because libvirt may end QEMU before the monitor has answered.
	jobsPowerOff = "virsh qemu-monitor-command jobs --hmp 'o /h 0x604 0x2000'; virsh -q domstate jobs --reason | grep 'shut off (shutdown)'"
	// withNewDaemon precedes a command that is to start virtlvmd through its socket.
	withNewDaemon = "systemctl reset-failed virtlvmd && systemctl stop virtlvmd && "
)

// startJobs starts a registered guest on kvm-a.
func (e *env) startJobs() (remove func()) {
	e.must(e.a, "truncate -s 64M /srv/jobs.raw && "+
		"virtlvm guest create jobs --image /srv/jobs.raw --vg vg_san --memory 48M --network none && rm /srv/jobs.raw")
	e.start(e.a, "jobs")
	return func() {
		e.must(e.a, "for s in $(virsh -q snapshot-list jobs --name); do virsh snapshot-delete jobs $s --metadata; done")
		e.removeGuests("jobs")
		e.must(e.a, "rm -f "+jobFiles+".*")
	}
}

func addOverlay(suffix string) string {
	return "virsh snapshot-create-as jobs --disk-only --no-metadata --diskspec vda,file=" + jobFiles + suffix
}

// jobsHas reads a MiB of the guest's disk through QEMU, which reports a mismatch in its log.
func (e *env) jobsHas(pattern string) {
	e.Helper()
	const disk = "/machine/peripheral/virtio-disk0/virtio-backend"
	e.must(e.a, `virsh qemu-monitor-command jobs --hmp 'qemu-io -d `+disk+` "read -P `+pattern+` 1M 1M"'`)
	e.must(e.a, "! grep 'Pattern verification failed' /var/log/libvirt/qemu/jobs.log")
}

// shutdownInJob: a guest that powers itself off long before the end of a block job starts again.
func shutdownInJob(e *env) {
	defer e.startJobs()()
	e.must(e.a, addOverlay(".1"))
	require.NoError(e, e.a.WriteDisk(e.ctx, "jobs", 0, 7, 1<<20, 48<<20))
	e.must(e.a, addOverlay(".2"))

	for _, job := range []string{
		"blockcommit jobs vda --active",
		"blockcommit jobs vda --top " + jobFiles + ".1",
		"blockcopy jobs vda " + jobFiles + ".copy --transient-job",
	} {
		e.step(e.a, "virsh "+job+" --bytes --bandwidth 65536")
		e.succeeds(e.a, jobsPowerOff)
		e.start(e.a, "jobs")
		e.jobsHas("7")
	}

	// A daemon that has not seen the beginning of the job. The list waits for its first scan.
	e.must(e.a, "virsh blockcommit jobs vda --active --bytes --bandwidth 65536 && "+withNewDaemon+"virtlvm lock list")
	e.succeeds(e.a, jobsPowerOff)
	e.start(e.a, "jobs")
}

// unrecordedPivot: QEMU completes a copy without libvirt's knowledge, which is what a crash of libvirt during the pivot leaves.
// prefix precedes each command that must know of it.
func unrecordedPivot(e *env, prefix string) {
	defer e.startJobs()()
	e.must(e.a, "virsh blockcopy jobs vda "+jobFiles+".copy --transient-job --wait")
	job := e.must(e.a, "grep -o 'copy-vda-[a-z0-9-]*' /run/libvirt/qemu/jobs.xml")
	e.must(e.a, `virsh qemu-monitor-command jobs '{"execute": "job-complete", "arguments": {"id": "`+job+`"}}'`)
	e.succeeds(e.a, "virtlvm status | grep 'which libvirt has not recorded'")
	require.NoError(e, e.a.WriteDisk(e.ctx, "jobs", 0, 9, 1<<20, 1<<20))

	for _, refused := range []string{
		"virsh migrate --live jobs qemu+ssh://kvm-b/system", "virtlvm snapshot create jobs late", "virtlvm backup create jobs --to-dir /srv",
	} {
		require.Contains(e, e.must(e.a, prefix+"! "+refused+" 2>&1"), "has not recorded")
	}
	require.Contains(e, e.must(e.a, "virsh qemu-monitor-command jobs --hmp info block"), jobFiles+".copy")
	e.must(e.a, prefix+"virtlvm guest stop jobs --force")
	require.Contains(e, e.must(e.a, "! virsh start jobs 2>&1"), jobFiles+".copy")

	e.must(e.a, "virt-xml jobs --edit target=vda --disk type=file,path="+jobFiles+".copy && virtlvm guest resolve jobs --keep kvm-a")
	e.start(e.a, "jobs")
	e.jobsHas("9")
	e.succeeds(e.a, "! virtlvm status | grep 'has not recorded'")
}

// quietLog: successful commands leave no error in libvirt's log.
func quietLog(e *env) {
	defer e.startJobs()()
	errorsLogged := "sleep 2; journalctl -u " + e.a.Libvirt() + " -p err -o cat"
	before := e.must(e.a, errorsLogged)
	e.must(e.a, "virtlvm snapshot create jobs one && virtlvm snapshot delete jobs one --yes")
	e.must(e.a, `(sleep 2; printf '\035') | script -qec 'virtlvm guest console jobs' /dev/null`)
	require.Equal(e, before, e.must(e.a, errorsLogged))
}

// checkpointBelowSnapshot: another tool deletes a checkpoint whose bitmap is in a layer that must not be committed into.
func checkpointBelowSnapshot(e *env) {
	defer e.startJobs()()
	e.must(e.a, "virsh checkpoint-create-as jobs theirs && virtlvm snapshot create jobs ours")
	require.Contains(e, e.must(e.a, "! virsh blockcommit jobs vda --active 2>&1"), "is part of a snapshot")
	e.must(e.a, "virsh checkpoint-delete jobs theirs && virsh checkpoint-create-as jobs theirs && virsh checkpoint-delete jobs theirs")

	// A backup's own checkpoint does not make a commit pass for the removal of its bitmap.
	e.must(e.a, "virsh checkpoint-create-as jobs virtlvm-backup")
	require.Contains(e, e.must(e.a, "! virsh blockcommit jobs vda --active 2>&1"), "is part of a snapshot")
	e.must(e.a, "virsh checkpoint-delete jobs virtlvm-backup")

	e.must(e.a, addOverlay(".1"))
	refusal := e.must(e.a, "! virsh blockcommit jobs vda --active 2>&1")
	_, advice, found := strings.Cut(refusal, "above it, run '")
	require.True(e, found, refusal)
	e.step(e.a, strings.TrimSuffix(advice, "'"))
	e.succeeds(e.a, "virtlvm snapshot delete jobs ours --yes")
}

// reusedName: the snapshot of a stopped guest gives a new overlay the name of an outdated one.
func reusedName(e *env) {
	defer e.startJobs()()
	e.must(e.a, addOverlay(".1"))
	require.NoError(e, e.a.WriteDisk(e.ctx, "jobs", 0, 3, 1<<20, 1<<20))
	e.must(e.a, "virsh blockcommit jobs vda --active --pivot && rm "+jobFiles+".1")
	e.destroy(e.a, "jobs")

	e.must(e.a, "virtlvm run vg_san/jobs-vda -- "+addOverlay(".1"))
	e.start(e.a, "jobs")
	e.jobsHas("3")

	// The same with bare LVM, which leaves it to the start to freeze the volume.
	e.must(e.a, "virsh blockcommit jobs vda --active --pivot && rm "+jobFiles+".1")
	e.destroy(e.a, "jobs")
	e.must(e.a, "lvchange -aey vg_san/jobs-vda && "+addOverlay(".1")+" && lvchange -an vg_san/jobs-vda")
	e.start(e.a, "jobs")
	e.jobsHas("3")
	require.Contains(e, e.must(e.a, "lvs -o lv_tags vg_san/jobs-vda"), model.TagFrozen)

	// That overlay is still empty, but it is outdated once the guest has continued above it.
	e.must(e.a, "virsh dumpxml jobs --inactive >"+jobFiles+".xml && "+addOverlay(".2"))
	require.NoError(e, e.a.WriteDisk(e.ctx, "jobs", 0, 4, 1<<20, 1<<20))
	e.destroy(e.a, "jobs")
	e.must(e.a, "virsh define "+jobFiles+".xml")
	require.Contains(e, e.must(e.a, "! virsh start jobs 2>&1"), "is outdated")
}

// revertExternal: a running guest returns to a snapshot with a memory file, whose top image it has left.
func revertExternal(e *env) {
	if strings.HasPrefix(e.must(e.a, "virsh --version"), "9.") {
		e.Skip("libvirt 9.0 cannot revert to an external snapshot")
	}
	defer e.startJobs()()
	e.must(e.a, "virsh snapshot-create-as jobs first --disk-only --diskspec vda,file="+jobFiles+".1")
	require.NoError(e, e.a.WriteDisk(e.ctx, "jobs", 0, 4, 1<<20, 1<<20))
	e.must(e.a, "virsh snapshot-create-as jobs second --diskspec vda,file="+jobFiles+".2 --memspec file="+jobFiles+".memory")
	require.NoError(e, e.a.WriteDisk(e.ctx, "jobs", 0, 5, 1<<20, 1<<20))

	e.destroy(e.a, "jobs")
	require.Contains(e, e.must(e.a, "! virsh restore "+jobFiles+".memory 2>&1"), "outdated", "that would write the snapshot's image")
	for range 2 { // from a stopped guest, and from a running one
		e.must(e.a, "virsh snapshot-revert jobs second")
		e.jobsHas("4")
	}
	e.destroy(e.a, "jobs")
	e.start(e.a, "jobs")
	e.jobsHas("4")
}

// revertInternal: libvirt stops a guest to revert it to a snapshot without memory, and then needs its volume.
func revertInternal(e *env) {
	defer e.startJobs()()
	require.NoError(e, e.a.WriteDisk(e.ctx, "jobs", 0, 5, 1<<20, 1<<20))
	e.destroy(e.a, "jobs")
	e.must(e.a, "virtlvm run --guest jobs -- virsh snapshot-create-as jobs stopped")
	e.start(e.a, "jobs")
	require.NoError(e, e.a.WriteDisk(e.ctx, "jobs", 0, 6, 1<<20, 1<<20))

	e.must(e.a, "virsh snapshot-revert jobs stopped")
	e.succeeds(e.a, "test ! -e /dev/vg_san/jobs-vda")
	require.Contains(e, e.must(e.a, "virsh -q domstate jobs"), "shut off")
	e.start(e.a, "jobs")
	e.jobsHas("5")
}

// simultaneousStarts: libvirt has loaded the wrapper of its lock driver, and no start deadlocks.
func simultaneousStarts(e *env) {
	defer e.removeGuests("crowd")
	for _, digit := range "0123456789" {
		e.defineWith(e.a, "crowd"+string(digit), "", "")
	}
	e.must(e.a, "grep /usr/lib/virtlvm/lock-driver/lockd.so /proc/$(systemctl show -P MainPID "+e.a.Libvirt()+")/maps")
	for range 3 {
		e.must(e.a, "seq -f crowd%g 0 9 | xargs -P 10 -n 1 virsh -q start")
		e.must(e.a, "seq -f crowd%g 0 9 | xargs -P 10 -n 1 virsh -q destroy")
	}
	e.must(e.a, "timeout 60 virt-admin -c virtlockd:///system version || [ $? != 124 ]")
}
