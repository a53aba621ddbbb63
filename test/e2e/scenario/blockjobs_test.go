//go:build e2e

package scenario

import (
	"fmt"

	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

// blockJobs are the scenarios of TestVolumes in which an administrator starts a job with virsh.
func blockJobs() []scenario {
	return []scenario{{"commit_and_backup", commitAndBackup, true}}
}

// commitAndBackup checks that job targets are locked exclusively, and that a commit into a shared base is refused,
// or cancelled without the gate.
func commitAndBackup(e *env) {
	defer e.must(e.a, "systemctl restart virtlvmd") // clears the alarm
	defer e.unmake("jobtop", "jobbase", "jobscratch")
	base, top, scratch := e.make(e.a, "jobbase", "--size 8M"), e.make(e.a, "jobtop", "--size 16M"), e.make(e.a, "jobscratch", "--size 16M")
	e.must(e.a, fmt.Sprintf("qemu-img create -q -f qcow2 -F raw -b %s %s && virtlvm deactivate %s", base.Path(), top.Path(), base.Full()))
	e.define(cluster.Guest{Name: "jobs", Disks: []cluster.Disk{{Source: top.Path(), Format: "qcow2"}}}, e.a)
	e.must(e.a, "virsh start jobs --paused")
	defer e.destroy(e.a, "jobs")
	await := func(command string) {
		e.Helper()
		require.NoError(e, cluster.Eventually(e.ctx, patience, func() error {
			_, err := e.a.Must(e.ctx, command)
			return err
		}))
	}

	e.must(e.a, allowWrites("jobs", base.Path())+"virsh blockcommit jobs vda --active")
	e.holds(e.a, base, cluster.ModeEX)
	e.must(e.a, "virsh blockjob jobs vda --abort")
	e.holds(e.a, base, cluster.ModeSH)

	e.must(e.a, `echo "<domainbackup mode='pull'><server transport='unix' socket='/var/lib/libvirt/qemu/domain-$(virsh domid jobs)-jobs/nbd'/><disks><disk name='vda' type='block'>`+
		`<scratch dev='`+scratch.Path()+`'/></disk></disks></domainbackup>" | virsh backup-begin jobs /dev/stdin`)
	await("virtlvm guests | grep 'jobscratch *mirror *held *ex *ex'")
	e.must(e.a, "virsh domjobabort jobs")
	e.released(scratch)

	e.must(e.b, "lvchange -asy "+base.Full())
	defer e.must(e.b, "lvchange -an "+base.Full())
	require.Contains(e, e.must(e.a, "! virsh blockcommit jobs vda --active 2>&1"), "kvm-b")
	e.must(e.a, bypassingGate(allowWrites("jobs", base.Path())+"virsh blockcommit jobs vda --active"))
	await("(virtlvm status || true) | grep 'ALARM.*jobbase.*kvm-b.*the job was cancelled'")
	require.Contains(e, e.must(e.a, "virsh blockjob jobs vda"), "No current block job")
	e.holds(e.a, base, cluster.ModeSH)
}

// allowWrites follows README.AppArmor, because libvirt's own profile keeps virsh from writing a backing image.
func allowWrites(guest string, base string) string {
	return fmt.Sprintf(`sed -i "\|deny \"$(realpath %s)\"|d" /etc/apparmor.d/libvirt/libvirt-$(virsh domuuid %s).files; `, base, guest)
}
