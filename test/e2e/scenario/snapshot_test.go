//go:build e2e

package scenario

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestThinSnapshot(t *testing.T) {
	run(t, scenario{"revert_elsewhere", revertElsewhere, true})
	realLVM.run(t, scenario{"snapshot_cost", snapshotCost, true})
}

// dropSnapshots removes a guest, its record, and the volumes whose names begin with its name.
func (e *env) dropSnapshots(guest string) {
	for _, h := range e.hosts {
		e.must(h, fmt.Sprintf("virsh -q 'destroy %[1]s; undefine %[1]s --nvram' || true", guest))
	}
	e.removeMatching("/" + guest + "|" + cluster.Guest{Name: guest}.UUID())
}

// removeMatching removes the volumes whose full names match an extended regular expression, as soon as they are released.
func (e *env) removeMatching(pattern string) {
	e.await(e.a, "set -o pipefail; lvs --noheadings -o lv_full_name | sed -nE '\\,"+pattern+",p' | xargs -r lvremove -qq -y")
}

// revertElsewhere takes a snapshot of a running guest with an encrypted disk, UEFI and a TPM, and reverts to it on a
// host that has never seen the guest.
func revertElsewhere(e *env) {
	const guest = "real"
	volumes, err := e.c.CreateVolumes(e.ctx, 48, "realbase", "realtop")
	require.NoError(e, err)
	defer func() {
		e.dropSnapshots(guest)
		for _, h := range e.hosts {
			e.must(h, "virsh -q secret-undefine "+realSecret)
		}
	}()
	e.defineRealGuest(guest, volumes[0], volumes[1])
	checksums := "sha256sum " + realNVRAM + " /var/lib/libvirt/swtpm/" + cluster.Guest{Name: guest}.UUID() + "/tpm2/tpm2-00.permall"
	e.must(e.a, "virsh -q start --paused "+guest)
	require.NoError(e, e.a.WriteDisk(e.ctx, guest, 0, 'P', 1<<20, 1<<20))
	state := e.must(e.a, checksums)
	e.Log(e.must(e.b, "virtlvm snapshot create real 'a <b>'"))
	require.NoError(e, e.a.WriteDisk(e.ctx, guest, 0, 'Q', 1<<20, 1<<20))
	const top = "$(virsh -q domblklist real | grep -o '/dev/.*')"
	require.Equal(e, "0", e.must(e.a, "grep -ac QQQQQQQQQQQQQQQQQQQQQQQQ "+top+" || true"), "clear text in the overlay")
	e.Log(e.must(e.a, "virsh -q destroy real && virtlvm snapshot create real stopped && virsh -q undefine real --nvram"))

	e.Log(e.must(e.b, "virtlvm snapshot revert real 'a <b>'"))
	require.Regexp(e, `a <b> .* running .* yes .*\nstopped .* shut off +a <b> +no`, e.must(e.b, "virtlvm snapshot list real"))
	require.Equal(e, state, e.must(e.b, checksums))
	e.must(e.b, "virsh -q start --paused real && qemu-io -r -U "+realKey+" --image-opts driver=qcow2,encrypt.key-secret=key,backing.encrypt.key-secret=key,file.filename="+top+
		" -c 'read -P 0x42 4M 1M' -c 'read -P 0x50 1M 1M'")
}

// snapshotCost compares snapshots of a 100 GiB disk with the bare commands, and checks the size of their overlays.
func snapshotCost(e *env) {
	defer e.dropSnapshots("large")
	e.must(e.a, "lvcreate -qq -y -aey -L 16M -n large vg_san && qemu-img create -q -f qcow2 /dev/vg_san/large 100G && lvchange -an vg_san/large")
	e.defineWith(e.a, "large", "", "<disk type='block'><driver type='qcow2' cache='none'/><source dev='/dev/vg_san/large'/><target dev='vda'/></disk>")
	e.must(e.a, "virsh -q start --paused large")
	number := func(command string) float64 {
		n, err := strconv.ParseFloat(e.must(e.a, command), 64)
		require.NoError(e, err)
		return n
	}
	seconds := func(command string) float64 {
		// The daemon needs the pause to tag and extend the layers of a bare snapshot.
		return number("sleep 15; top=$(virsh -q domblklist large | grep -o '/dev/.*'); t=$(date +%s%N); "+command+" >&2 && echo $(($(date +%s%N) - t))") / 1e9
	}
	first := seconds("virtlvm snapshot create large first")
	size := number("blockdev --getsize64 /dev/vg_san/large-layer-*")
	require.LessOrEqual(e, size, float64(1<<30))
	var ours, bare []float64
	for i := range 2 {
		ours = append(ours, seconds(fmt.Sprint("virtlvm snapshot create large s", i)))
		bare = append(bare, seconds(fmt.Sprintf("lvcreate -qq -y -aey -L 16M -n large%d vg_san && qemu-img create -q -f qcow2 -u -F qcow2 -b $top /dev/vg_san/large%[1]d 100G && "+
			"virsh -q snapshot-create-as large --disk-only --no-metadata --reuse-external --atomic --diskspec vda,stype=block,file=/dev/vg_san/large%[1]d", i)))
	}
	e.Logf("overlay %.0f MiB; first snapshot %.1f s, later ones %.1f s, bare commands %.1f s: ratio %.2f", size/(1<<20), first, ours, bare, slices.Min(ours)/slices.Min(bare))
}
