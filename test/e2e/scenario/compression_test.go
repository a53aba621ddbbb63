//go:build e2e

package scenario

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestThinCompression(t *testing.T) {
	run(t, scenario{"compressed_backups", compressedBackups, true})
}

// compressedBackups takes a policy's compressed chain, with a retired base, through each way of reading it.
func compressedBackups(e *env) {
	const dir, remote = "/srv/packed", "/srv/packed-far"
	defer e.must(e.a, "rm -rf "+dir+" "+remote)
	defer e.removeGuests("jobs")
	e.must(e.a, "mkdir -m 755 "+dir+" "+remote+" && seq 9000000 >/srv/jobs.raw && truncate -s 64M /srv/jobs.raw && "+
		"virtlvm guest create jobs --image /srv/jobs.raw --vg vg_san --memory 48M --network none && rm /srv/jobs.raw")
	e.start(e.a, "jobs")
	e.must(e.a, "virtlvm backup policy set packed --dir "+dir+" --guests jobs --schedule never --keep-last 1 --bandwidth 50")
	defer e.must(e.a, "virtlvm backup policy delete packed")
	for pattern := range 2 {
		require.NoError(e, e.a.WriteDisk(e.ctx, "jobs", 0, byte(pattern+1), 1<<20, 1<<20))
		e.step(e.b, "virtlvm backup policy run packed")
	}
	require.Contains(e, e.step(e.a, "virtlvm backup list jobs"), "pruned backups")
	e.must(e.a, fmt.Sprintf("test $(du -sm %s | cut -f 1) -lt 25 && ls %[1]s/jobs/*.qcow2 | xargs -n 1 qemu-img check", dir))
	e.step(e.a, "virtlvm backup verify jobs && virtlvm backup copy jobs --dir "+dir+" --remote "+remote)

	for _, options := range []string{"$(date -d tomorrow +%FT%T)", "--remote " + remote, "--start"} {
		e.step(e.a, "virtlvm guest stop jobs --force && virtlvm backup restore jobs "+options)
		e.until(e.a, "virsh start jobs; ! virtlvm volume list | grep restoring && ! virtlvm command list --state open | grep flatten")
		e.jobsHas("2")
		e.must(e.a, "qemu-img compare -U -T none $(virsh -q domblklist jobs | grep -o '/dev/.*') $(ls "+dir+"/jobs/*.qcow2 | tail -n 1)")
	}
}
