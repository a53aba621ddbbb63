//go:build e2e

package scenario

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/test/e2e/cluster"
)

// timesGuestCreate compares a linked `guest create` with the three commands that it replaces, for two sizes of template.
func timesGuestCreate(e *env) {
	defer e.removeGuests("timed")
	for _, size := range []string{"1G", "100G"} {
		template := "vg_san/timed" + size
		e.must(e.a, fmt.Sprintf("virtlvm volume create %s --size %s --thin && virtlvm volume template %[1]s", template, size))
		settle()
		ours := e.took(e.a, "virtlvm guest create timed --linked --network none --image "+template)
		e.must(e.a, "virsh dumpxml timed | grep -v '<uuid>' >/run/timed.xml && virtlvm guest delete timed --yes")
		settle()
		bare := e.took(e.a, fmt.Sprintf("lvcreate -qq -y -aey -L 16M -n timed-vda vg_san; "+
			"qemu-img create -q -f qcow2 -u -F qcow2 -b /dev/%s /dev/vg_san/timed-vda %s; virsh -q define /run/timed.xml", template, size))
		e.must(e.a, "virsh -q undefine timed && lvremove -qq -y vg_san/timed-vda")
		e.compareOnce("guest_create_"+size, ours, bare, 4)
		e.must(e.a, "lvremove -qq -y "+template)
	}
}

// timesGuestDelete compares the deletion of a guest with ten snapshots and with none.
func timesGuestDelete(e *env) {
	defer e.removeGuests("timed")
	remove := func(snapshots int) time.Duration {
		e.must(e.a, "qemu-img create -q -f qcow2 /root/timed.qcow2 16M && virtlvm guest create timed --vg vg_san --network none --image /root/timed.qcow2")
		for i := range snapshots {
			e.must(e.a, fmt.Sprint("virtlvm snapshot create timed s", i))
		}
		settle()
		return e.took(e.a, "virtlvm guest delete timed --yes")
	}
	e.compareOnce("guest_delete", remove(10), remove(0), 2)
}

// timesGuestImport compares the import of a compressed VMDK image with qemu-img. The time of a bare comparison is subtracted,
// because the import verifies its copy.
func timesGuestImport(e *env) {
	defer e.removeGuests("timed")
	dir := e.TempDir()
	build := exec.CommandContext(e.ctx, "sh", "-c", "seq 200000000 | head -c 1G >raw && qemu-img convert -O vmdk -o subformat=streamOptimized raw timed.vmdk")
	build.Dir = dir
	out, err := build.CombinedOutput()
	require.NoError(e, err, "%s", out)
	image, err := os.Open(filepath.Join(dir, "timed.vmdk"))
	require.NoError(e, err)
	defer image.Close()
	defer e.must(e.a, "rm -r /srv/timed")
	r, err := e.a.RunInput(e.ctx, `mkdir /srv/timed && cd /srv/timed && cat >timed.vmdk && sync &&
printf '%s\n' 'displayName = "timed"' 'memsize = "64"' 'guestOS = "other"' 'ide0:0.present = "TRUE"' 'ide0:0.fileName = "timed.vmdk"' >timed.vmx`, image)
	require.NoError(e, err)
	require.Zero(e, r.Exit, r.Output())

	const volume = "/dev/vg_san/timed"
	e.must(e.a, "lvcreate -qq -y -aey -L 1100M -n timed vg_san")
	convert := e.took(e.a, "qemu-img convert -t none -O qcow2 /srv/timed/timed.vmdk "+volume)
	verify := e.took(e.a, "qemu-img compare -T none /srv/timed/timed.vmdk "+volume)
	e.must(e.a, "lvremove -qq -y "+volume)
	settle()
	whole := e.took(e.a, "virtlvm guest import /srv/timed --vg vg_san")
	e.value("guest_import_verification", verify)
	e.compareOnce("guest_import", whole-verify, convert, 1.2)
	e.must(e.a, "virtlvm guest delete timed --yes")
}

// timesRestoreStart compares the start of a minimal guest from its backup with its usual start.
func timesRestoreStart(e *env) {
	defer e.removeGuests("timed")
	defer e.must(e.a, "rm -r /srv/timed")
	v := e.make(e.a, "timed", "--format qcow2 --size 1G")
	e.must(e.a, "mkdir /srv/timed && qemu-io -f qcow2 -c 'write -P 7 1M 256M' "+v.Path())
	e.define(cluster.Guest{Name: "timed", Disks: []cluster.Disk{{Source: v.Path(), Format: "qcow2"}}}, e.a)
	bare := e.starts(e.a, "timed")
	e.must(e.a, "virtlvm backup create timed --to-dir /srv/timed && virtlvm guest delete timed --yes")
	settle()
	e.compareOnce("restore_start", e.took(e.a, "virtlvm backup restore timed --dir /srv/timed --start"), slices.Min(bare), 3)
	e.await(e.a, "sleep 5; ! lvs -o lv_tags | grep "+model.TagRestoring)
	e.await(e.a, "virtlvm guest stop timed --force && virtlvm guest delete timed --yes")
}
