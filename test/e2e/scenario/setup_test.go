//go:build e2e

package scenario

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

// TestSetup starts from the distribution's configuration. Each scenario builds on the previous ones.
func TestSetup(t *testing.T) {
	inOrder(t, []scenario{
		{name: "stock_configuration", run: restoreStock},
		{name: "getting_started", run: gettingStarted},
		{name: "rerun", run: setupAgain},
		{name: "refusals", run: setupRefusals},
		{name: "second_group", run: setupSecondGroup},
	})
}

// inOrder runs scenarios on unconfigured hosts without a clean-up between them, until one fails.
func inOrder(t *testing.T, scenarios []scenario) {
	if !suite.selection.admits(t.Name(), realLVM) {
		return
	}
	c := suite.cluster
	for _, s := range scenarios {
		if !t.Run(s.name, func(t *testing.T) {
			suite.selection.track(t)
			s.run(&env{T: t, ctx: suite.ctx, c: c, a: c.A, b: c.B, hosts: []*cluster.Host{c.A, c.B}})
			require.NoError(t, c.All(func(h *cluster.Host) error { return h.CheckConfinement(suite.ctx) }))
		}) {
			require.NoError(t, collect(s.name))
			return
		}
	}
}

// restoreStock removes the image's LVM, sanlock and watchdog configuration, and starts the daemons unconfigured, as
// Debian does when it installs them.
func restoreStock(e *env) {
	deb, err := os.ReadFile(suite.debs.New)
	require.NoError(e, err)
	require.NoError(e, e.c.All(func(h *cluster.Host) error {
		if _, err := h.Must(e.ctx, `set -e
systemctl is-system-running --wait || true
systemctl stop lvmlockd sanlock
rm -rf /etc/lvm /etc/sanlock /etc/systemd/system/lvmlockd.service.d /etc/modules-load.d/e2e.conf
tar -C / -xf /root/stock-config.tar
modprobe -r softdog
systemctl unmask wdmd
systemctl start sanlock lvmlockd
! dpkg --verify lvm2 lvm2-lockd sanlock | grep /etc/`); err != nil {
			return err
		}
		return h.WriteFile(e.ctx, "/root/virtlvm.deb", deb)
	}))
}

const (
	// These hosts cannot boot an operating system, so an empty image stands for the cloud image.
	cloudImageScript = "qemu-img create -q -f qcow2 debian.qcow2 16M && ssh-keygen -yf .ssh/id_ed25519 >.ssh/id_ed25519.pub"
	// An SSH login between emulated hosts can take ten seconds.
	slowLogins = "[peers]\nconnect_timeout = \"30s\"\n"
)

// tutorialBlock matches a block of commands and the line that names its hosts.
var tutorialBlock = regexp.MustCompile("(?s)\nOn (both hosts|`kvm-[ab]`):\n\n```sh\n(.*?)```")

func gettingStarted(e *env) {
	page, err := os.ReadFile("../../docs/getting-started.md")
	require.NoError(e, err)
	blocks := tutorialBlock.FindAllStringSubmatch(string(page), -1)
	require.Len(e, blocks, strings.Count(string(page), "```")/2, "every block must name its hosts")
	e.must(e.a, cloudImageScript)
	for i, block := range blocks {
		where, commands := block[1], block[2]
		require.NoError(e, e.c.All(func(h *cluster.Host) error {
			if where != "both hosts" && !strings.Contains(where, h.Name) {
				return nil
			}
			// script(1) provides a terminal, on which a prompt is answered with "y".
			out, err := h.Must(e.ctx, "echo y | script -qec "+cluster.Quote("set -e\n"+commands)+" /dev/null")
			e.Logf("%s# %s%s", h.Name, commands, out)
			if i == 0 && err == nil {
				err = h.WriteFile(e.ctx, "/etc/virtlvm/virtlvm.toml", []byte(slowLogins))
			}
			return err
		}))
	}
	assert.Contains(e, e.must(e.a, "virsh domstate --reason vm1"), "running (migrated)")
	volumes, err := e.c.Volumes(e.ctx, "vm1-vda")
	require.NoError(e, err)
	e.holds(e.a, volumes[0], cluster.ModeEX)
	e.refused(e.b, "vm1", "kvm-a")
	assert.NotContains(e, e.must(e.a, "virtlvm check --cluster"), "FAIL")
}

// setupState changes when a configuration file is edited or a daemon is restarted.
const setupState = "md5sum /etc/lvm/*.conf* /etc/sanlock/* /etc/virtlvm/ssh/* /root/.ssh/*; pidof sanlock lvmlockd wdmd virtlvmd"

func setupAgain(e *env) {
	for _, h := range e.hosts {
		before := e.must(h, setupState)
		assert.Contains(e, e.must(h, "virtlvm setup --vg vg_san --device /dev/disk/by-id/virtio-SANLUN1"), "needs no changes")
		assert.Equal(e, before, e.must(h, setupState))
		e.judged(h, "libvirt.gate", api.CheckPass, "")
		e.must(h, "tar -xOf /root/stock-config.tar etc/lvm/lvm.conf | cmp - /etc/lvm/lvm.conf.virtlvm-backup")
		// The peer keys work without root's own key and known hosts.
		e.must(h, "cd /root/.ssh; mkdir off; mv id_ed25519 known_hosts off; trap 'mv off/* .; rmdir off' EXIT; virtlvm peer test")
	}
}

func setupRefusals(e *env) {
	const create = "virtlvm setup --yes --vg vg_two --device "
	// An MBR with one partition of 2048 sectors.
	const partition = `{ printf '\0\0\0\0\x83\0\0\0\0\x08\0\0\0\x08\0\0'; head -c 48 /dev/zero; printf '\x55\xaa'; } |
dd of=/dev/vdc bs=1 seek=446 conv=fsync && udevadm settle && partx -u /dev/vdc`
	before := e.must(e.b, setupState)
	for _, tt := range []struct{ command, want, undo string }{
		{"virtlvm setup --yes --name other", "holds locks in lockspace lvm_vg_san", ""},
		{"virtlvm setup --yes --host-id 7", "has joined vg_san with host_id 2", ""},
		{"virtlvm setup --vg vg_two --device /dev/vdc", "add --yes", ""},
		{"echo n | script -qec 'virtlvm setup --vg vg_two --device /dev/vdc' /dev/null", "nothing was changed", ""},
		{create + "/dev/vdb", "in use by", ""},
		{"mkswap /dev/vdc && " + create + "/dev/vdc", "signature (swap)", "wipefs -a /dev/vdc"},
		{partition + " && " + create + "/dev/vdc", "partition /dev/vdc1", "udevadm settle; partx -d /dev/vdc; dd if=/dev/zero of=/dev/vdc count=1"},
		{"dmsetup create mpatha --uuid mpath-1 --table '0 2048 linear /dev/vdc 0' && " + create + "/dev/vdc", "use /dev/mapper/mpatha", "dmsetup remove --retry mpatha"},
	} {
		r, err := e.b.Run(e.ctx, tt.command)
		require.NoError(e, err)
		assert.NotZero(e, r.Exit, tt.command)
		assert.Contains(e, r.Stdout+r.Stderr, tt.want)
		if tt.undo != "" {
			e.must(e.b, tt.undo)
		}
	}
	assert.Equal(e, before, e.must(e.b, setupState))
}

// setupSecondGroup creates a VG while a guest runs, and joins it from a host that uses a devices file.
func setupSecondGroup(e *env) {
	e.must(e.a, "echo 'devices { use_devicesfile = 1 }' >>/etc/lvm/lvmlocal.conf && lvm lvmdevices --adddev /dev/vdb")
	e.Log(e.must(e.b, "virtlvm setup --yes --vg vg_two --device /dev/vdc && vgchange --setautoactivation y vg_two"))
	out := e.must(e.a, "virtlvm setup --yes --vg vg_two")
	assert.Contains(e, out, "lvmdevices --adddev /dev/vdc")
	assert.Empty(e, strings.TrimSpace(e.must(e.a, "vgs --noheadings -o vg_autoactivation vg_two")))
	assert.Contains(e, e.must(e.a, "virsh domstate vm1"), "running")
}
