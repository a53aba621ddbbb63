//go:build e2e

package scenario

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestRegressionImportKeys(t *testing.T) {
	run(t, scenario{"proxmox_guest", proxmoxGuest, true})
}

// proxmoxGuest checks that QEMU presents the chipset and the disk IDs that the guest had in Proxmox.
func proxmoxGuest(e *env) {
	const dir, configuration = "/root/pve", `name: pve
memory: 64
bios: ovmf
scsihw: virtio-scsi-single
scsi3: tank:vm-9-disk-0
sata1: tank:vm-9-disk-1,backup=0
`
	defer e.removeGuests("pve")
	defer e.must(e.a, "rm -rf "+dir)
	e.must(e.a, "mkdir "+dir+" && cd "+dir+" && truncate -s 4M vm-9-disk-0 vm-9-disk-1 && printf %s '"+configuration+"' >9.conf")
	assert.Contains(e, e.must(e.a, "virtlvm guest import "+dir+" --vg vg_san"), "backups of guest pve leave out sdb")
	defer e.must(e.a, "virtlvm backup exclude pve sdb --undo && virtlvm guest delete pve --yes")

	e.must(e.a, "virsh start --paused pve")
	devices := e.must(e.a, "virsh qemu-monitor-command pve --hmp 'info qtree'")
	e.destroy(e.a, "pve")
	for _, want := range []string{"i440FX", `device_id = "drive-scsi3"`, `serial = "QM00007"`} {
		assert.Contains(e, devices, want)
	}
}
