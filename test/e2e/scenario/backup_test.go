//go:build e2e

package scenario

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestThinBackup(t *testing.T) { rootSquash.run(t, scenario{"chain_on_nfs", backupChain, true}) }

// backupChain continues a chain on a root-squashing share across a snapshot and a shutdown, in alternation with a chain
// of virtnbdbackup.
func backupChain(e *env) {
	const guest, third = "saved", "/var/tmp/e2e-nbd"
	share := e.nfsShare(e.b, e.a)
	defer e.dropSnapshots(guest)
	defer e.must(e.a, "rm -rf "+third)
	e.must(e.a, "lvcreate -qq -y -aey -L 32M -n saved vg_san && qemu-img create -q -f qcow2 /dev/vg_san/saved 16M && lvchange -an vg_san/saved")
	e.defineWith(e.a, guest, "", "<disk type='block'><driver type='qcow2' cache='none'/><source dev='/dev/vg_san/saved'/><target dev='vda'/></disk>")
	e.must(e.a, "virsh -q start --paused saved")
	reads := ""
	write := func(n byte) {
		require.NoError(e, e.a.WriteDisk(e.ctx, guest, 0, n, int64(n)<<20, 1<<20))
		reads += fmt.Sprintf(" -c 'read -P %d %[1]dM 1M'", n)
	}
	backup := func(kind string) {
		out := e.must(e.a, "virtlvm backup create saved --to-dir "+share)
		e.Log(out)
		require.Contains(e, out, "created "+kind)
		e.must(e.b, "f=$(ls "+nfsExport+"/saved/*.qcow2 | tail -1) && qemu-io -r $f"+reads+" && test $(stat -c %s $f) -lt 2200000")
	}
	alternate := func(command string) {
		if e.nbdBackupReadsVolumes() {
			e.must(e.a, command)
		}
	}
	write(1)
	backup("full")
	alternate(nbdBackup(guest) + " -l full -o " + third)
	write(2)
	e.must(e.a, "virtlvm snapshot create saved")
	backup("incremental")
	write(3)
	alternate(nbdBackup(guest) + " -l inc -o " + third + " && virtnbdrestore -i " + third + " -o " + third + "/restored && qemu-io -r " + third + "/restored/saved*" + reads)
	// Its first bitmap is in the snapshot's layer. The gate admits the removal, which changes no data.
	const deletion = "virsh -q checkpoint-delete saved virtnbdbackup.0"
	alternate(deletion + " --children-only")
	alternate(deletion)
	e.destroy(e.a, guest)
	backup("incremental")
}

// nbdBackupReadsVolumes is false for Debian 12's virtnbdbackup, which skips all block devices.
func (e *env) nbdBackupReadsVolumes() bool {
	return !strings.Contains(e.must(e.a, "dpkg-query -W virtnbdbackup"), "1.9.15-")
}

// nbdBackup returns virtnbdbackup with its socket in a directory where AppArmor lets the guest's QEMU create one.
func nbdBackup(guest string) string {
	return fmt.Sprintf("virtnbdbackup -d %s -f /var/lib/libvirt/qemu/domain-$(virsh domid %[1]s)-%[1]s/nbd", guest)
}
