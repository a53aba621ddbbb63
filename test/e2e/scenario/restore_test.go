//go:build e2e

package scenario

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestThinRestore(t *testing.T) {
	rootSquash.run(t, scenario{"timer_and_nfs", restoreFromNFS, true})
}

// restoreFromNFS runs the timer's service twice for a guest with UEFI and a TPM, so that it merges an increment on a
// share with root_squash, and then restores the guest on the other host.
func restoreFromNFS(e *env) {
	const guest, nvram = "kept-1", "/var/lib/libvirt/qemu/nvram/kept-1_VARS.fd"
	const write = `virsh -q qemu-monitor-command kept-1 --hmp 'qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend "write -P %d %[1]dM 64k"'`
	dir := e.nfsShare(e.b, e.hosts...)
	defer e.must(e.b, "rm -f /etc/virtlvm/backup.conf; lvs --noheadings -o lv_full_name | grep /kept-1 | xargs -r lvremove -qq -y")
	for _, h := range e.hosts {
		defer e.must(h, "virsh -q 'destroy kept-1; undefine kept-1 --nvram' || true")
	}
	disk := e.make(e.a, guest, "--size 16M --format qcow2")
	e.defineWith(e.a, guest,
		`<loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader>
		<nvram template='/usr/share/OVMF/OVMF_VARS_4M.fd'>`+nvram+`</nvram>`,
		`<disk type='block'><driver type='qcow2' cache='none'/><source dev='`+disk.Path()+`'/><target dev='vda'/></disk>
		<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm>`)
	e.must(e.a, "virsh -q start --paused "+guest)
	e.must(e.b, `printf 'KEEP=1\nBACKUP_DIR=`+dir+`\n' >/etc/virtlvm/backup.conf`)
	for pattern := 1; pattern <= 2; pattern++ {
		e.must(e.a, fmt.Sprintf(write, pattern))
		e.must(e.b, "systemctl start virtlvm-backup@kept-1 || ! journalctl -n 20 -u virtlvm-backup@kept-1 >&2")
	}
	require.Contains(e, e.must(e.a, "virtlvm backup verify --dir "+dir), "verified: 1")
	require.Contains(e, e.must(e.b, "virtlvm backup list --dir "+dir), "merged")

	const state = "cat " + nvram + " /var/lib/libvirt/swtpm/$(virsh -q domuuid kept-1)/tpm2/*.permall | sha256sum"
	before := e.must(e.a, state)
	e.must(e.a, "virsh -q destroy kept-1 && virsh dumpxml kept-1 >/tmp/kept-1.xml && echo changed >>"+nvram)
	e.Log(e.must(e.b, "virtlvm backup restore kept-1 --thin --dir "+dir))
	for _, h := range e.hosts {
		require.Equal(e, before, e.must(h, state), h.Name)
		require.Contains(e, e.must(h, "virsh domblklist "+guest), disk.Path()+"-vda-r", h.Name)
	}
	require.Contains(e, e.must(e.a, "! virsh create /tmp/kept-1.xml 2>&1"), "superseded")
	e.must(e.b, "virsh -q start --paused kept-1 && qemu-io -r -U -f qcow2 -c 'read -P 1 1M 64k' -c 'read -P 2 2M 64k' "+disk.Path()+"-vda-r*")
}
