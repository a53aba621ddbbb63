//go:build e2e

package scenario

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestBackupTimes(t *testing.T) {
	if suite.cluster.Profile.Container {
		minutes.run(t, scenario{"backup_speed", backupSpeed, false}, scenario{"site_speed", siteSpeed, true})
	}
}

// timed returns the seconds that a command takes, until its writes are stored.
func (e *env) timed(command string) float64 {
	e.must(e.a, "sync")
	begin := time.Now()
	e.must(e.a, command+" >/dev/null && sync")
	return time.Since(begin).Seconds()
}

// backupSpeed uses a running guest with 2 GiB of incompressible data, of which 128 MiB change.
func backupSpeed(e *env) {
	const dir = "/srv/speed"
	defer e.must(e.a, "virtlvm guest stop big --force; virtlvm guest delete big --yes; lvremove -qy vg_san/bare; rm -r "+dir)
	e.must(e.a, `set -e; mkdir -m 755 `+dir+`; head -c 2G /dev/urandom >`+dir+`/raw
virtlvm guest create big --image `+dir+`/raw --vg vg_san --network none --memory 64M
rm `+dir+`/raw; virsh start big; lvcreate -qy -n bare -L 2304M vg_san`)
	times := map[string][]float64{}
	measure := func(name, command string) { times[name] = append(times[name], e.timed("cd "+dir+" && "+command)) }
	upload := func() int64 {
		e.must(e.a, "cd "+dir+" && virtlvm backup copy big --dir ours --remote "+dir+"/remote")
		size, err := strconv.ParseInt(e.must(e.a, "du -sb "+dir+"/remote | cut -f1"), 10, 64)
		require.NoError(e, err)
		return size
	}
	hasPeer := e.nbdBackupReadsVolumes()
	for round := range rounds {
		e.must(e.a, "cd "+dir+" && rm -rf ours peer && mkdir -m 755 ours peer")
		measure("full", "virtlvm backup create big --to-dir ours")
		if hasPeer {
			measure("peer full", "virtnbdbackup -d big -l full -o peer")
		}
		measure("restore", "virtlvm backup restore big --dir ours --name copy")
		e.must(e.a, "virtlvm guest delete copy --yes")
		measure("convert", "qemu-img convert -t none -T none -O qcow2 ours/big/*.qcow2 /dev/vg_san/bare")
		require.NoError(e, e.a.WriteDisk(e.ctx, "big", 0, byte(round+1), 64<<20, 128<<20))
		measure("increment", "virtlvm backup create big --to-dir ours")
		if hasPeer {
			measure("peer increment", "virtnbdbackup -d big -l inc -o peer")
		}
	}
	middle := func(name string) float64 { return slices.Sorted(slices.Values(times[name]))[rounds/2] }
	e.Log(times)
	if hasPeer {
		e.ratio("backup_full", middle("full")/middle("peer full"), 0.45)
		e.ratio("backup_increment", middle("increment")/middle("peer increment"), 0.5)
	}
	e.ratio("backup_restore", middle("restore")/middle("convert"), 1.3)

	before := upload()
	require.NoError(e, e.a.WriteDisk(e.ctx, "big", 0, 9, 512<<20, 128<<20))
	e.must(e.a, "virtlvm backup create big --to-dir "+dir+"/ours")
	e.ratio("backup_upload", float64(upload()-before)/(128<<20), 1.1)
}

// siteSpeed restores 20 guests with 16 MiB each, at 4 MiB/s for each.
func siteSpeed(e *env) {
	share := e.nfsShare(e.b, e.a, e.b)
	each := func(command string) string { return "for g in $(seq -f site%g 20); do " + command + " || exit; done" }
	e.must(e.a, "head -c 16M /dev/urandom >/srv/site.raw")
	e.must(e.a, each("virtlvm guest create $g --image /srv/site.raw --vg vg_san --network none --memory 64M && virtlvm backup "+
		"create $g --to-dir "+share))
	remove := each("virtlvm guest delete $g --yes")
	defer e.must(e.a, "rm /srv/site.raw; "+remove)
	e.must(e.a, remove)
	serial := e.timed(each("virtlvm backup restore $g --bandwidth 4 --dir " + share))
	e.must(e.a, remove)
	e.ratio("cluster_restore", e.timed("virtlvm cluster restore --bandwidth 4 --from "+share)/serial, 0.4)
}
