//go:build e2e

package scenario

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

// TestLossGateSetup covers the gate as a service, and hosts with another lock manager.
func TestLossGateSetup(t *testing.T) {
	defer withoutSecond(t)
	run(t,
		scenario{"setup_gate_switched", setupGateSwitched, false},
		scenario{"setup_gate_supervised", setupGateSupervised, false},
		scenario{"setup_broken_driver", setupBrokenDriver, false},
		scenario{"setup_real_virtlockd", setupRealVirtlockd, true},
	)
}

const (
	setupGateOn  = "virtlvm setup --gate on --yes"
	setupGateOff = "virtlvm setup --gate off --yes"
)

// pausesAndResumes proves that the lock driver of kvm-a, if there is one, lets a guest run.
func (e *env) pausesAndResumes(guest string) {
	e.Helper()
	e.must(e.a, "virsh suspend "+guest+" && virsh resume "+guest)
}

func setupGateSwitched(e *env) {
	e.define(disk("switched", e.one), e.a)
	e.start(e.a, "switched")
	qemu := e.processes("switched").qemu
	assert.Contains(e, e.must(e.a, setupGateOn), "needs no changes")
	for _, tt := range []struct{ change, warning string }{
		{setupGateOff, "not enabled"},
		{`f=/etc/libvirt/qemu.conf; sed -i 's/^lock_manager/#e2e&/' $f; systemctl restart ` + e.a.Libvirt() +
			` && virsh uri; sed -i 's/^#e2e//' $f`, "has not been restarted"},
		{"echo 'auto_disk_leases = 0' >>/etc/libvirt/qemu-lockd.conf", "hides images"},
	} {
		e.step(e.a, "systemctl reset-failed; "+tt.change)
		e.judged(e.a, "libvirt.gate", api.CheckWarn, tt.warning)
		e.pausesAndResumes("switched")
		e.step(e.a, setupGateOn)
		e.judged(e.a, "libvirt.gate", api.CheckPass, "")
		e.pausesAndResumes("switched")
	}
	assert.Equal(e, qemu, e.processes("switched").qemu)
	e.keeps(e.one, "switched")
}

func setupGateSupervised(e *env) {
	e.define(disk("supervised", e.one), e.a)
	e.start(e.a, "supervised")
	was := e.processes("supervised")
	for _, action := range []string{"reload", "restart", "stop", "kill -s KILL", "kill -s STOP"} {
		e.step(e.a, "systemctl "+action+" virtlockd.service")
		e.pausesAndResumes("supervised")
	}
	assert.Equal(e, was, e.processes("supervised"))
	e.keeps(e.one, "supervised")
}

// setupBrokenDriver gives libvirt a driver that it cannot initialize.
func setupBrokenDriver(e *env) {
	e.define(disk("unharmed", e.one), e.a)
	e.start(e.a, "unharmed")
	e.must(e.a, setupGateOff+" && echo 'not a setting' >>/etc/libvirt/qemu-lockd.conf")
	defer e.must(e.a, "sed -i '/^not a setting/d' /etc/libvirt/qemu-lockd.conf && "+setupGateOn)
	assert.Contains(e, e.step(e.a, "! "+setupGateOn+" 2>&1"), "does not start with the lockd driver")
	e.pausesAndResumes("unharmed")
	e.keeps(e.one, "unharmed")
}

// setupRealVirtlockd runs the disk commands on a host with virtlockd. Each works or is refused, and the guest can still resume.
func setupRealVirtlockd(e *env) {
	e.second()
	e.must(e.a, setupGateOff+` && mkdir -p /srv/lockd/locks /srv/lockd/backups && echo 'lock_manager = "lockd"' >>/etc/libvirt/qemu.conf &&
		echo 'file_lockspace_dir = "/srv/lockd/locks"' >>/etc/libvirt/qemu-lockd.conf && systemctl restart `+e.a.Libvirt())
	defer func() {
		e.removeGuests("lockd")
		assert.Contains(e, e.step(e.a, setupGateOn+" && rm -r /srv/lockd"), "stops using virtlockd")
		e.judged(e.a, "libvirt.gate", api.CheckPass, "")
	}()
	require.NoError(e, e.a.WriteFile(e.ctx, "/srv/lockd/boot.img", cluster.IdleBootSector()))
	e.must(e.a, `virtlvm guest create lockd --image /srv/lockd/boot.img --size 16M --memory 32M --network none --vg vg_san &&
		virtlvm volume create vg_san/lockd-data --size 16M && virsh start lockd`)
	e.judged(e.a, "libvirt.gate", api.CheckWarn, "uses virtlockd")

	refused := func(command string) {
		const state = "lvs -o lv_name,lv_tags; virsh domblklist lockd; virsh domstate lockd"
		before := e.must(e.a, state)
		assert.Contains(e, e.step(e.a, "! virtlvm "+command+" 2>&1"), "uses virtlockd")
		assert.Equal(e, before, e.must(e.a, state))
	}
	works := func(commands ...string) {
		for _, command := range commands {
			e.step(e.a, "virtlvm "+command)
			e.pausesAndResumes("lockd")
		}
	}
	refused("setup --gate on --yes")
	refused("guest move lockd --to-vg " + cluster.Second)
	e.must(e.a, "virsh suspend lockd")
	refused("guest attach lockd vg_san/lockd-data")
	works("snapshot create lockd one", "snapshot create lockd two", "snapshot create lockd three")
	refused("snapshot delete lockd three --yes")
	works("snapshot delete lockd one --yes")
	works("backup create lockd --to-dir /srv/lockd/backups", "backup create lockd --to-dir /srv/lockd/backups",
		"guest migrate lockd kvm-b && virtlvm guest migrate lockd kvm-a", "guest attach lockd vg_san/lockd-data",
		"volume resize vg_san/lockd-data --size 32M",
		"guest stop lockd --force && virtlvm snapshot delete lockd three --yes && virsh start lockd")
}
