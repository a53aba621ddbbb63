//go:build e2e

package scenario

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestRegressionImportLayout(t *testing.T) {
	run(t, scenario{"linked_clone", linkedClone, true})
}

// linkedClone imports a linked clone of Proxmox with sectors of 4096 bytes, which QEMU must still present after each kind of copy.
func linkedClone(e *env) {
	const dir, configuration = "/srv/pve", `name: big
memory: 64
args: -set device.scsi0.logical_block_size=4096
scsihw: virtio-scsi-single
scsi0: nfs:9000/base-9000-disk-0.qcow2/123/vm-123-disk-0.qcow2,wwn=0x5000c50015ea71ad,vendor=ACME,product=Big
ide0: nfs:123/vm-123-disk-1.raw,cyls=16,heads=8,secs=32,trans=lba
`
	defer e.removeGuests("big")
	defer e.must(e.a, "rm -rf "+dir)
	e.must(e.a, `set -e; mkdir -p `+dir+`/{backups,images/9000,images/123}; cd `+dir+`; printf %s '`+configuration+`' >123.conf
		cd images/123; truncate -s 2M vm-123-disk-1.raw
		qemu-img create -q -f qcow2 ../9000/base-9000-disk-0.qcow2 8M; qemu-io -c 'write -P 1 0 4M' ../9000/base-9000-disk-0.qcow2
		qemu-img create -q -f qcow2 -b ../9000/base-9000-disk-0.qcow2 -F qcow2 vm-123-disk-0.qcow2
		qemu-io -c 'write -P 2 1M 1M' vm-123-disk-0.qcow2`)
	presents := func(guest string) {
		e.Helper()
		e.must(e.a, "virsh start --paused "+guest)
		devices := e.must(e.a, "virsh qemu-monitor-command "+guest+" --hmp 'info qtree'")
		e.destroy(e.a, guest)
		for _, want := range []string{"logical_block_size = 4096", `vendor = "ACME"`, "cyls = 16 "} {
			assert.Contains(e, devices, want, guest)
		}
	}

	e.must(e.a, "virtlvm guest import "+dir+"/123.conf --vg vg_san --storage nfs="+dir)
	defer e.must(e.a, "virtlvm guest delete big --yes")
	assert.Contains(e, e.must(e.b, "virsh dumpxml big"), "5000c50015ea71ad")
	presents("big")

	e.must(e.a, "virtlvm guest clone big big2")
	presents("big2")
	e.must(e.a, "virtlvm guest delete big2 --yes")

	e.must(e.a, "virtlvm backup create big --to-dir "+dir+"/backups && virtlvm guest delete big --yes")
	e.must(e.a, "virtlvm backup restore big --dir "+dir+"/backups")
	presents("big")

	e.must(e.a, "virsh start --paused big && virtlvm guest move big --to-dir "+dir+"/images --delete-source --yes")
	assert.Contains(e, e.must(e.a, "virsh dumpxml big"), "logical_block_size='4096'")
	e.destroy(e.a, "big")
	e.must(e.a, "virtlvm guest move big --to-vg vg_san --disk sda --disk hda")
	presents("big")

	e.must(e.a, "virtlvm volume export big:sda "+dir+"/sda.qcow2")
	e.must(e.a, "qemu-img compare "+dir+"/sda.qcow2 "+dir+"/images/123/vm-123-disk-0.qcow2")
}
