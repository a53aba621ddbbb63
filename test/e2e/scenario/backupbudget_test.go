//go:build e2e

package scenario

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

func TestThinBackupBudget(t *testing.T) {
	if suite.cluster.Profile.Container { // the other hosts have too little storage and memory
		defer withoutSecond(t)
		minutes.run(t, scenario{"scratch_budget", scratchBudget, true}, scenario{"test_yields", bootTestYields, true})
	}
}

// scratchBudget overwrites more of a disk during a slow backup than the scratch volume may hold.
func scratchBudget(e *env) {
	const free, reserve = 1000, 296 // MiB; the reserve is what vg_two/thin can grow by
	e.second()
	defer e.must(e.a, "virtlvm guest stop big --force; virtlvm guest delete big --yes; virtlvm volume delete vg_two/thin --yes; "+
		"lvremove -qy vg_two/filler; rm -r /srv/scratch")
	e.must(e.a, `set -e; mkdir -m 755 /srv/scratch; cd /srv/scratch; yes | head -c 640M >raw
virtlvm guest create big --image raw --vg vg_two --memory 64M --network none; virtlvm volume create vg_two/thin --size 400M --thin
lvcreate -qy -an -Zn -n filler -L $(($(vgs --noheadings --units m --nosuffix -o vg_free vg_two | cut -d. -f1) - 1000))M vg_two
virtlvm guest start big --on kvm-a; virtlvm backup create big --to-dir . --bandwidth 1 --detach`)
	e.until(e.a, "virsh domjobinfo big | grep Backup")

	sizes := []int{0}
	for offset := int64(624); offset > 0; offset -= 16 { // ahead of the backup
		require.NoError(e, e.a.WriteDisk(e.ctx, "big", 0, 7, offset<<20, 16<<20))
		size, err := strconv.Atoi(e.must(e.a, "sleep 0.3; lvs --noheadings --units m --nosuffix -o lv_name,lv_size vg_two | "+
			"awk '/scratch/ { n += $2 } END { print int(n) }'"))
		require.NoError(e, err)
		if sizes[len(sizes)-1] != size {
			sizes = append(sizes, size)
		}
		assert.LessOrEqual(e, size, (free-reserve)/2)
	}
	e.Logf("sizes of the scratch volume, in MiB: %v", sizes)
	assert.Greater(e, len(sizes), 1)
	e.until(e.a, "virtlvm status | grep 'backup of guest big was aborted.*left to the guests' && ! lvs vg_two | grep scratch")
	assert.Equal(e, "running", e.must(e.a, "virsh -q domstate big"))
	require.NoError(e, e.a.CheckDisk(e.ctx, cluster.Volume{Group: "vg_two", Name: "big-vda"}, "qcow2", 7, 16<<20, 624<<20))
}

// bootTestYields cuts the power of a protected guest's host while the test of a backup has the other host's memory.
func bootTestYields(e *env) {
	const dir = cluster.SharedDir + "/yield"
	defer e.must(e.b, "virtlvm guest stop vital --force; virtlvm guest delete vital --yes; virtlvm guest delete tested --yes; rm -r "+dir)
	e.must(e.a, `set -e; mkdir -m 755 `+dir+`; cd `+dir+`; head -c 4M /dev/zero >raw
memory=$(awk '/MemAvailable/ { print int($2 * 0.6 / 1024) }' /proc/meminfo)M
for g in vital tested; do virtlvm guest create $g --image raw --vg vg_san --memory $memory --network none; done
virtlvm ha enable vital; virtlvm guest start vital --on kvm-a; virtlvm backup create tested --to-dir .`)
	e.step(e.b, "virtlvm backup test tested --dir "+dir+" --boot-timeout 10m --detach")
	e.until(e.b, "virsh -q list --name | grep "+api.TestGuestPrefix)
	require.NoError(e, e.a.Kill())
	defer e.rejoin(e.a)
	e.until(e.b, `test "$(virsh -q list --name)" = vital`)
	e.step(e.b, "virtlvm command list | grep 'backup.test.*automatic restart'")
	e.until(e.b, "! lvs vg_san | grep scratch")
}
