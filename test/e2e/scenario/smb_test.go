//go:build e2e

package scenario

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestThinSMB(t *testing.T) { kernel.run(t, scenario{"prune_on_smb", pruneOnSMB, true}) }

// smbShare serves a share with Samba on the second host, and mounts it on both.
func (e *env) smbShare() string {
	const dir, root = "/mnt/e2e-smb", "/var/tmp/samba"
	build := exec.CommandContext(e.ctx, "./samba.sh")
	build.Stderr = os.Stderr
	built, err := build.Output()
	require.NoError(e, err)
	archive, err := os.Open(strings.TrimSpace(string(built)) + "/root.tar")
	require.NoError(e, err)
	defer archive.Close()
	e.Cleanup(func() {
		for _, h := range e.hosts {
			_, err := h.Must(context.WithoutCancel(e.ctx), "umount -l "+dir+"; rmdir "+dir+"; systemctl stop e2e-smb; rm -rf "+root)
			assert.NoError(e, err)
		}
	})
	r, err := e.b.RunInput(e.ctx, "mkdir "+root+" && tar -xC "+root, archive)
	require.NoError(e, err)
	require.Zero(e, r.Exit, r.Output())
	e.must(e.b, "systemd-run -q --collect --unit=e2e-smb unshare --mount-proc="+root+"/proc chroot "+root+" smbd -F --no-process-group")
	for _, h := range e.hosts {
		e.until(h, "mkdir -p "+dir+" && mount -t cifs //10.77.0.2/share "+dir+
			" -o username=root,password=secret,uid=$(id -u libvirt-qemu),gid=$(id -g libvirt-qemu)")
	}
	return dir
}

// pruneOnSMB checks that a prune waits for a restore on another host, which reads the image that it merges into.
func pruneOnSMB(e *env) {
	share := e.smbShare()
	defer e.must(e.a, "for g in smb smb-copy; do virtlvm guest delete $g --yes; done; rm -f /var/tmp/smb*.raw")
	e.step(e.a, `set -e; head -c 32M /dev/urandom >/var/tmp/smb.raw
virtlvm guest create smb --image /var/tmp/smb.raw --vg vg_san --memory 64M --network none
for i in 1 2; do virtlvm backup create smb --to-dir `+share+`; done
virtlvm backup restore smb --dir `+share+` --name smb-copy --bandwidth 1 --detach`)
	e.until(e.a, "virtlvm command list | grep 'backup.restore.*copying vda'")
	assert.Contains(e, e.step(e.b, "virtlvm backup prune smb --dir "+share+" --keep-last 1"), "backups removed: 1, kept: 1")
	e.until(e.a, "virtlvm command list --all | grep 'COMPLETED  *backup.restore'")
	e.step(e.a, "set -e; virtlvm volume export vg_san/smb-copy-vda /var/tmp/smb-copy.raw --format raw; cmp /var/tmp/smb*.raw; "+
		"virtlvm backup verify smb --dir "+share)
}
