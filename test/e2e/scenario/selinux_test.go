//go:build e2e

package scenario

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestSelinux(t *testing.T) {
	if !suite.cluster.Profile.SELinux {
		t.Fatal("this suite needs PROFILE=selinux")
	}
	kernel.run(t, scenario{"enforced", enforced, true})
}

// enforced runs commands on a confined guest, under the policy from selinux/build.sh.
func enforced(e *env) {
	const guest, dir = "confined", "/srv/confined"
	policy, err := os.ReadFile(os.Getenv("E2E_SELINUX_POLICY"))
	require.NoError(e, err)
	require.NoError(e, e.c.All(func(h *cluster.Host) error {
		if err := h.WriteFile(e.ctx, "/root/policy", policy); err != nil {
			return err
		}
		_, err := h.Must(e.ctx, `set -e; cp /root/policy /etc/selinux/default/policy/policy.*; load_policy
			restorecon -R /etc/libvirt /usr/sbin/virtlvmd /var/lib/virtlvm /usr/sbin/virtlvm-gate /root
			systemctl restart virtlvmd virtlockd libvirtd; setenforce 1`)
		return err
	}))
	defer func() {
		for _, h := range e.hosts {
			e.step(h, "setenforce 0; journalctl -q -o cat _TRANSPORT=kernel | grep -o 'denied.*permissive=0' | sort -u | head -50")
		}
		e.removeGuests(guest)
		e.must(e.a, "rm -rf "+dir)
		withoutSecond(e.T)
	}()
	e.second()
	e.must(e.a, "mkdir -m 755 "+dir)
	require.NoError(e, e.a.WriteFile(e.ctx, dir+"/boot.img", cluster.IdleBootSector()))
	for _, command := range []string{
		"guest create confined --image " + dir + "/boot.img --size 8M --memory 32M --network none --vg vg_san",
		"guest start confined --on kvm-a",
		"snapshot create confined one",
		"backup create confined --to-dir " + dir,
		"backup test confined --boot-timeout 5s",
		"snapshot delete confined one --yes",
		"guest move confined --to-vg " + cluster.Second,
		"guest migrate confined kvm-b",
	} {
		e.step(e.a, "virtlvm "+command)
	}
	labels := e.must(e.b, `pid=$(cat /run/libvirt/qemu/confined.pid); getenforce; ps -o label= $pid
		nsenter --mount --target $pid ls -LZ /dev/`+cluster.Second+"/confined-vda") // libvirt labels the node in the guest's own /dev
	assert.Regexp(e, `^Enforcing\n\S+:svirt_t:\S+\n\S+:svirt_image_t:`, labels)

	// A job's virsh must be able to report why a start has failed.
	e.must(e.a, `virtlvm guest stop confined --force && virsh dumpxml confined |
		sed "s|</devices>|<serial type='tcp'><source mode='connect' host='127.0.0.1' service='1'/></serial>&|" |
		virsh -q define /dev/stdin`)
	assert.Contains(e, e.step(e.a, "! virtlvm guest start confined --on kvm-a 2>&1"), "Failed to connect")
}
