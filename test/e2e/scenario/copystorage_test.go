//go:build e2e

package scenario

import (
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestAdoptCopyStorage(t *testing.T) {
	run(t, scenario{"one_local_disk", copyLocalDisk, true})
}

// copyLocalDisk checks that virsh can copy a local disk during a migration, but no volume.
func copyLocalDisk(e *env) {
	const guest, file = "mixed", "/var/lib/libvirt/images/mixed.raw"
	defer e.unmake("mixraw", "miximage")
	for _, h := range e.hosts {
		defer e.must(h, "virsh -q 'destroy mixed; undefine mixed'; rm -f "+file)
		e.must(h, "truncate -s 8M "+file)
	}
	raw, image := e.make(e.a, "mixraw", "--size 8M"), e.make(e.a, "miximage", "--size 8M --format qcow2")
	e.define(cluster.Guest{Name: guest, Disks: []cluster.Disk{{Source: raw.Path()}, {Source: image.Path(), Format: "qcow2"}, {Type: "file", Source: file}}}, e.a)
	e.start(e.a, guest)
	for disk := range 3 {
		require.NoError(e, e.a.WriteDisk(e.ctx, guest, disk, 0x5a, 1<<20, 64<<10))
	}
	for disks, v := range map[string]cluster.Volume{"vda,vdc": raw, "vdb,vdc": image} {
		r := e.migrate(e.a, e.b, guest, "--copy-storage-all", "--migrate-disks", disks)
		require.Contains(e, r.Stderr, "would copy "+v.Full()+" onto itself")
		require.Contains(e, r.Stderr, "virtlvm guest move")
	}
	require.Zero(e, e.migrate(e.a, e.b, guest, "--copy-storage-all", "--migrate-disks", "vdc").Exit)
	e.holds(e.b, image, cluster.ModeEX)
	require.NoError(e, e.b.CheckDisk(e.ctx, raw, "raw", 0x5a, 1<<20, 64<<10))
	require.NoError(e, e.b.CheckDisk(e.ctx, image, "qcow2", 0x5a, 1<<20, 64<<10))
	e.must(e.b, "qemu-io -r -U -f raw -c 'read -P 0x5a 1M 64k' "+file+" && qemu-img check -U "+image.Path())
}
