//go:build e2e

package scenario

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/san/lun"
	"virtlvm/internal/san/lvm"
	"virtlvm/test/e2e/cluster"
)

// loopLUN returns a sparse device that only kvm-a has.
func (e *env) loopLUN(name, size string) string {
	file, link := "/var/tmp/"+name, "/dev/"+name // the name must pass LVM's filter
	e.must(e.a, fmt.Sprintf("truncate -s %s %s && ln -s $(losetup --show -f %[2]s) %s", size, file, link))
	e.Cleanup(func() {
		_, err := e.a.Must(suite.ctx, fmt.Sprintf("losetup -d %s; rm %[1]s %s", link, file))
		assert.NoError(e, err)
	})
	return link
}

// metadataFull fills the default metadata area of a VG, and follows the manual to a large one.
func metadataFull(e *env) {
	const create = "virtlvm volume create vg_san/late --size 4M"
	e.wipeSecond()
	first, added := e.c.Profile.Device(1), e.c.Profile.Device(2)
	e.must(e.a, `set -e; for v in padding spare; do lvcreate -qq -y -an -Zn -l 1 -n $v vg_san; done
pad() { lvchange -qq $(for i in $(seq $1); do printf -- '--addtag t%s_%0990d ' $RANDOM $i; done) vg_san/padding; }
for n in 100 100 100 70 50 25 15 10; do pad $n; done; lvchange -qq --addtag short vg_san/padding`)
	e.Log(e.await(e.a, "sleep 5; virtlvm status | grep -A2 'metadata area.* 9.% full'"))
	assert.Equal(e, api.CheckFail, e.results(e.b)["lvm.metadata"].State)
	assert.Contains(e, e.step(e.a, "! "+create+" 2>&1"), "reserved for growth and deletion")
	e.step(e.a, "virtlvm volume resize vg_san/spare --size 8M && virtlvm volume delete vg_san/spare --yes")

	e.step(e.a, "virtlvm vg extend vg_san "+added+" && pvchange --metadataignore y "+first)
	e.step(e.a, create+" && virtlvm volume delete vg_san/late --yes && pvs -o+pv_mda_size,pv_mda_used_count")
	assert.Equal(e, api.CheckPass, e.results(e.b)["lvm.metadata"].State)
	e.must(e.b, `lvchange -qq $(for i in $(seq 100); do printf -- '--addtag u%0990d ' $i; done) vg_san/padding`) // beyond the old limit
	e.must(e.a, "lvremove -qq -y vg_san/padding && pvchange --metadataignore n "+first+" && virtlvm vg reduce vg_san "+added)
}

// terabyteGrowth lets the daemon extend a large volume, and then takes the same steps to 8 TiB without writing the data.
func terabyteGrowth(e *env) {
	const vg, full, lunSize = "vg_big", int64(2 << 40), int64(9 << 40)
	e.await(e.a, "lvm vgcreate --shared "+lun.MetadataOption+" "+vg+" "+e.loopLUN("vdz", fmt.Sprint(lunSize)))
	defer e.must(e.a, "lvchange -an vg_big; vgchange --lockstop vg_big")
	number := func(command string) int64 {
		n, err := strconv.ParseInt(e.must(e.a, command), 10, 64)
		require.NoError(e, err)
		return n
	}

	// The image has allocated 32 GiB, which leaves less than the headroom.
	e.must(e.a, `set -e; lvcreate -qq -y -aey -L 32800M --addtag virtlvm.thin -n used vg_big
qemu-img create -q -f qcow2 -o preallocation=metadata /dev/vg_big/used 32G; qemu-img resize -q /dev/vg_big/used 2T; lvchange -an vg_big/used`)
	e.define(cluster.Guest{Name: "big", Disks: []cluster.Disk{{Source: "/dev/vg_big/used", Format: "qcow2"}}}, e.a)
	e.start(e.a, "big")
	const before = 32800 << 20
	e.await(e.a, fmt.Sprint("test $(blockdev --getsize64 /dev/vg_big/used) -gt ", before))
	assert.InDelta(e, before+capacity.Stride(before, full, lunSize), number("blockdev --getsize64 /dev/vg_big/used"), 4<<20)
	e.destroy(e.a, "big")

	script := []string{"set -e", "lvremove -qq -y vg_big/used", "for v in 0 1 2 3; do lvcreate -qq -y -an -Zn -L 512M -n v$v vg_big; done"}
	for size := int64(capacity.DefaultStep); size < full; {
		size += max(capacity.DefaultStep, capacity.Stride(size, full, lunSize-4*size))
		for v := range 4 {
			script = append(script, strings.Join(lvm.ExtendCmd(fmt.Sprint(vg, "/v", v), size).Argv(), " "))
		}
	}
	e.must(e.a, strings.Join(script, "\n"))
	e.step(e.a, "lvs -o lv_name,lv_size,seg_count vg_big; vgs -o vg_mda_size,vg_mda_free --units k vg_big")
	assert.LessOrEqual(e, number("vgs --noheadings --units b --nosuffix -o vg_free vg_big"), lunSize-4*full)
	assert.LessOrEqual(e, number("lvs --segments --noheadings vg_big | wc -l"), int64(1000))
}
