//go:build e2e

package scenario

import (
	"encoding/base64"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestAdoptMoveFiles(t *testing.T) {
	rootSquash.run(t, scenario{"file_san_nfs", moveThroughSAN, true})
}

// moveThroughSAN moves a writing guest from a local file to the SAN and on to NFS with root_squash, and then back to
// the SAN while it is shut off.
func moveThroughSAN(e *env) {
	const guest, file = "nomad", "/var/lib/libvirt/images/nomad.img"
	first, second := cluster.Volume{Name: "nomad"}, cluster.Volume{Name: "nomad2"}
	defer e.unmake(first.Name, second.Name)
	defer e.must(e.a, "rm -f "+file+"*")
	dir := e.nfsShare(e.b, e.a, e.b)
	// The size is not a whole number of extents.
	e.must(e.a, fmt.Sprintf("echo %s | base64 -d >%s && truncate -s 15M %[2]s", base64.StdEncoding.EncodeToString(cluster.BootSector()), file))
	e.define(cluster.Guest{Name: guest, Disks: []cluster.Disk{{Type: "file", Source: file}}}, e.a, e.b)
	e.start(e.a, guest)
	move := func(options, to string) {
		e.Log(e.must(e.a, "virtlvm guest move "+guest+" "+options))
		for _, h := range e.hosts {
			require.Contains(e, e.must(h, "virsh domblklist --inactive "+guest), to)
		}
	}

	require.NoError(e, e.a.WriteDisk(e.ctx, guest, 0, 0x6d, 8<<20, 1<<20))
	move("--disk vda --to-vg "+cluster.VG, first.Path())
	e.counts(e.a, first)
	e.refused(e.b, guest, first.Full())
	e.must(e.a, fmt.Sprintf("test ! -e %s && ls %[1]s.superseded-*", file))

	move("--to-format qcow2 --to-dir "+dir, dir+"/nomad.qcow2")
	require.Contains(e, e.tags(first), "virtlvm.superseded")
	require.NoError(e, e.a.WriteDisk(e.ctx, guest, 0, 0x6d, 9<<20, 1<<20))
	e.destroy(e.a, guest)

	move("--disk vda --name nomad2 --to-format raw --to-vg "+cluster.VG, second.Path())
	e.must(e.b, "virtlvm volume activate "+second.Full())
	require.NoError(e, e.b.AllWritten(e.ctx, second))
	require.NoError(e, e.b.CheckDisk(e.ctx, second, "raw", 0x6d, 8<<20, 2<<20))
	e.start(e.b, guest)
	e.counts(e.b, second)
	e.destroy(e.b, guest)
}
