//go:build e2e

package scenario

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

// TestStock covers what depends on the defaults of AppArmor and LVM.
func TestStock(t *testing.T) {
	defer withoutSecond(t)
	run(t, scenario{"foreign_backing_file", foreignBackingFile, false})
	appArmor.run(t, scenario{"confined_chains", confinedChains, true}, scenario{"confined_moves", confinedMoves, true},
		scenario{"confined_checkpoint", confinedCheckpoint, true}, scenario{"confined_encryption", confinedEncryption, true})
	realLVM.run(t, scenario{"metadata_full", metadataFull, true}, scenario{"terabyte_growth", terabyteGrowth, false})
}

// confined checks that a running guest is confined, and that its profile denies writes to some volumes.
func (e *env) confined(h *cluster.Host, guest string, readOnly ...string) {
	e.Helper()
	profile, enforced := strings.CutSuffix(e.must(h, "cat /proc/$(cat /run/libvirt/qemu/"+guest+".pid)/attr/current"), " (enforce)")
	require.True(e, enforced, profile)
	for _, volume := range readOnly {
		assert.Contains(e, e.must(h, "cat /etc/apparmor.d/libvirt/"+profile+".files"), `deny "`+e.must(h, "realpath /dev/"+volume)+`" w,`, volume)
	}
}

// foreignBackingFile lets a member of the group use a header that names root's file.
func foreignBackingFile(e *env) {
	const member = "runuser -u e2e-member -- virtlvm "
	defer e.must(e.a, "lvremove -qq -y vg_san/forged; userdel e2e-member; rm /opt/private")
	e.must(e.a, `set -e; useradd -M -G virtlvm e2e-member; truncate -s 1M /opt/private; chmod 600 /opt/private
lvcreate -qq -y -aey -L 4M -n forged vg_san; qemu-img create -q -f qcow2 -F raw -b /opt/private /dev/vg_san/forged; lvchange -an vg_san/forged
`+member+"volume template vg_san/forged --format qcow2")
	assert.Contains(e, e.step(e.a, "! "+member+"guest create forged --cdrom vg_san/forged --vg vg_san --size 32M --network none 2>&1"), "only root may use /opt/private")
}

// confinedChains merges layers that are older than the profile, above a template. The first start uses a definition
// without a declared chain.
func confinedChains(e *env) {
	const backup = "virtlvm backup create chained --to-dir /srv/chained"
	template := e.fillerTemplate()
	defer e.must(e.a, "rm -rf /srv/chained")
	e.must(e.a, "mkdir -p /srv/chained && virtlvm guest create chained --memory 64M --network none --linked --image "+template)
	require.Contains(e, e.must(e.b, "virsh dumpxml chained"), template)
	e.must(e.a, `virsh dumpxml chained | sed '/<backingStore type/,/<\/backingStore>/d' | virsh define /dev/stdin`)
	require.NotContains(e, e.must(e.a, "virsh dumpxml chained"), template)
	e.start(e.a, "chained")
	e.confined(e.a, "chained", template)
	assert.Equal(e, api.CheckPass, e.results(e.a)["libvirt.confinement"].State)

	g := filler{e, "chained", e.a}
	e.must(e.a, backup)
	for i := 1; i <= 3; i++ {
		e.must(e.a, g.io(fmt.Sprintf("write -q -P 7 %dM 1M", i))+fmt.Sprintf(" && virtlvm snapshot create chained s%d", i))
	}
	e.must(e.a, "virsh managedsave chained && virsh start chained")
	out := e.step(e.a, backup) // it removes a bitmap from every layer
	assert.Contains(e, out, "incremental")
	assert.NotContains(e, out, "warning")
	assert.NotContains(e, e.must(e.a, "qemu-img info -U /dev/vg_san/chained-vda"), "bitmaps")
	e.confined(e.a, "chained", template, "vg_san/chained-vda")
	e.step(e.a, "virtlvm guest migrate chained --to-host kvm-b && virtlvm snapshot delete chained s1")
	e.confined(e.b, "chained", template, "vg_san/chained-vda")
	e.step(e.a, "virtlvm snapshot delete chained s3 && virtlvm snapshot delete chained s2")
	e.confined(e.b, "chained", template)
	e.must(e.a, "virtlvm guest stop --force chained")
	g.contains(4)
	e.must(e.a, "virtlvm guest delete chained --yes && lvremove -qq -y "+template)
}

// confinedCheckpoint deletes another tool's checkpoint from a layer to which the profile denies writes.
func confinedCheckpoint(e *env) {
	defer e.startJobs()()
	e.must(e.a, "virsh checkpoint-create-as jobs theirs && virtlvm snapshot create jobs ours")
	e.must(e.a, "virsh managedsave jobs && virsh start jobs") // only a new profile denies writes to the layer
	e.confined(e.a, "jobs", "vg_san/jobs-vda")
	e.must(e.a, "grep /usr/lib/virtlvm/lock-driver/lockd.so /proc/$(systemctl show -P MainPID "+e.a.Libvirt()+")/maps")
	e.must(e.a, "virsh checkpoint-delete jobs theirs")
	e.succeeds(e.a, "virtlvm snapshot delete jobs ours --yes")
}

// confinedMoves moves two chains at once. libvirt generates the profile anew at the first pivot.
func confinedMoves(e *env) {
	e.second()
	template := e.fillerTemplate()
	g := e.startFiller(e.a, "pair", template+" --linked")
	e.step(e.a, `set -e; virtlvm volume create vg_san/pair-base --size 8M; virtlvm volume template vg_san/pair-base
virtlvm volume create vg_san/pair-vdb --thin --backing vg_san/pair-base; virtlvm guest attach pair vg_san/pair-vdb --live --config`)
	e.confined(e.a, "pair", template, "vg_san/pair-base")
	end := g.during(func() { e.step(e.a, "virtlvm guest move pair --to-vg vg_two --with-backing") })
	e.confined(e.a, "pair", "vg_two/st-base", "vg_two/pair-base")
	e.step(e.a, "virtlvm snapshot create pair one && virtlvm snapshot delete pair one && virtlvm volume flatten vg_two/pair-vdb")
	g.stop()
	g.contains(end)
	e.step(e.a, "virtlvm guest clone pair twin --linked && virsh start twin && virsh destroy twin && virtlvm guest delete twin --yes")
	e.must(e.a, "virtlvm guest delete pair --yes && lvremove -qq -y -S 'lv_name=~^pair||lv_name=st-base'")
}
